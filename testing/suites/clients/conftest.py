import pytest

from testing.harness.peers import exporters


@pytest.fixture(autouse=True, scope="package")
def installed_exporters():
    exporters.install()
