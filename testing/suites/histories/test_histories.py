"""Random histories of writes, crashes and queries, compared with plain maps of integers."""

import os

import pytest

from testing.harness import tools

TEST = "test", "-p", "tributary-store", "--features", "rocksdb", "--test", "store", "histories"


@pytest.fixture
def built():
    tools.cargo(*TEST, "--no-run")


def test_the_store_agrees_with_the_oracle(built, seed, scale):
    """A twentieth of the histories runs on RocksDB. Their seeds count up from `seed`."""
    environment = os.environ | {"HISTORIES": str(400 * scale), "SEED": str(seed)}
    print(tools.cargo(*TEST, "--", "--nocapture", "--test-threads=1", env=environment).stdout)
