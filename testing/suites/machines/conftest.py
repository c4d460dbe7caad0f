import os
from pathlib import Path

import pytest

from testing.harness import faults
from testing.suites.machines import machine
from testing.suites.machines.archives import Archives


@pytest.fixture(scope="session")
def archives(tmp_path_factory):
    return Archives(Path(os.environ["TRIBUTARY_DIST"]), tmp_path_factory.mktemp("archives"))


@pytest.fixture(scope="session")
def installed_machines():
    machine.install()


@pytest.fixture
def site(tmp_path_factory, installed_machines):
    """Fixtures that need the network must have a wider scope, so that pytest runs them before this one."""
    with faults.isolated(), machine.Site(tmp_path_factory.mktemp("site")) as site:
        yield site
