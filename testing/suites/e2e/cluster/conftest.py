import pytest

from testing.harness.certificates import Authority
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.issuer import Issuer
from testing.harness.server import quick


@pytest.fixture(scope="module")
def authority(directory):
    return Authority(directory)


@pytest.fixture(scope="module")
def issuer(directory):
    with Issuer(directory) as issuer:
        yield issuer


@pytest.fixture(scope="module")
def exposed_config():
    """The configuration of `exposed`. A file overrides this fixture to change it."""
    return quick(listen=EXPOSED)


@pytest.fixture(scope="module")
def exposed(directory, exposed_config):
    """A core and an edge that require TLS and API keys."""
    with Cluster(directory, "a", **exposed_config) as cluster:
        cluster.add_edge("eu-1")
        cluster.start()
        yield cluster
