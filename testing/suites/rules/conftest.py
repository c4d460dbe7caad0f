import pytest

from testing.harness import tools


@pytest.fixture(autouse=True, scope="package")
def installed_alertmanager():
    tools.require("prometheus-alertmanager")
