import pytest

from testing.harness.server import Server, quick


@pytest.fixture(scope="module")
def config():
    """The configuration of `server`. A file overrides this fixture to change it."""
    return quick()


@pytest.fixture(scope="module")
def server(directory, config):
    """A running `tributary dev` that the tests of one file share."""
    with Server(directory, config=config) as server:
        server.start()
        yield server
