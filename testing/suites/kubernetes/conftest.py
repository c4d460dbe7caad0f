import os

import pytest

from testing.harness import kubernetes
from testing.harness.buckets import Minio
from testing.harness.kubernetes import Release
from testing.harness.peers.collector import collector_binary


@pytest.fixture(scope="package", autouse=True)
def cluster():
    if "KUBECONFIG" not in os.environ and not (os.geteuid() == 0 and os.path.isdir("/sys/fs/cgroup/memory")):
        pytest.skip("needs a cluster in KUBECONFIG, or root and cgroup v1 to start one")
    # The cluster's network has no route to the package registries.
    collector_binary()
    Minio.programs()
    with kubernetes.cluster() as recycle_volumes:
        yield recycle_volumes


@pytest.fixture(autouse=True)
def free_volumes(cluster):
    cluster()


@pytest.fixture(scope="package")
def archive(tmp_path_factory):
    return kubernetes.image_archive(tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="package")
def image(cluster, archive, tmp_path_factory):
    return {"tag": kubernetes.load_image(archive, tmp_path_factory.mktemp("image"), "first")}


@pytest.fixture(scope="package")
def values(image):
    """The defaults, but with two API keys, few shards, and small requests."""
    return {
        "image": image,
        "apiKeys": {
            "operator": {"secretName": "keys", "key": "operator", "operator": True},
            "tenant": {"secretName": "keys", "key": "tenant", "tenants": ["default"], "scopes": ["write", "read"]},
        },
        "core": {"config": {"store": {"shards": 8}}, "resources": {"requests": {"memory": "1Gi"}}},
        # All clients of a test have the same address, so they would all reach the same edge.
        "edge": {"sessionAffinity": False},
    }


@pytest.fixture
def empty(values, tmp_path):
    """A release that is not installed yet."""
    with Release(tmp_path, values) as release:
        yield release


@pytest.fixture
def release(empty):
    empty.apply()
    return empty
