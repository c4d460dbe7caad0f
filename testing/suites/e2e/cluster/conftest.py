import pytest

from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.server import quick


@pytest.fixture(scope="module")
def exposed(directory):
    """A core and an edge that require TLS and API keys."""
    with Cluster(directory, "a", **quick(listen=EXPOSED)) as cluster:
        cluster.add_edge("eu-1")
        cluster.start()
        yield cluster
