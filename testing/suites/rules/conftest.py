import pytest

from testing.suites.rules.alertmanager import alertmanager_binary


@pytest.fixture(autouse=True, scope="package")
def installed_alertmanager():
    alertmanager_binary()
