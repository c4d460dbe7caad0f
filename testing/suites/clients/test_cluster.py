"""A cluster has faults and changes under load. Afterwards every core must have exactly what was sent."""

import contextlib
import random
import time

import pytest

from testing.harness import faults
from testing.harness.cluster import Cluster
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.peers.exporters import Exporters

pytestmark = pytest.mark.needs("collector")

FAULT_SECONDS = 6  # Longer than an election.


@contextlib.contextmanager
def under_load(cluster):
    """Starts three cores and two edges, and yields their exporters. Checks all counts after the block."""
    first, second = cluster.add_edge("eu"), cluster.add_edge("us")
    cluster.start(*cluster.cores[:3], first, second)
    cluster.settle()
    with Exporters(cluster.directory) as exporters:
        exporters.add_collector("grpc", first)
        exporters.add_collector("http", second)
        exporters.add_sdk("python", "http", first)
        exporters.add_sdk("javascript", "protobuf", second)
        exporters.await_progress()
        yield exporters
        assert_all_counted(exporters, cluster.edges, cluster.running())


@pytest.mark.root("partitions the network and mounts a small disk")
def test_counts_are_exact_after_faults_of_each_kind(tmp_path, seed, scale):
    draw = random.Random(seed)
    with faults.isolated(), Cluster(tmp_path, "abc", store={"shards": 8}) as cluster:

        def core_with_most(field):
            name = max(cluster.settle()["cores"], key=lambda core: core[field])["name"]
            return next(core for core in cluster.cores if core.name == name)

        kinds = scale * [
            (faults.killed, lambda: core_with_most("leads_metadata")),
            (faults.killed, lambda: draw.choice(cluster.edges)),
            (faults.paused, lambda: core_with_most("leaderships")),
            (faults.partitioned, lambda: draw.choice(cluster.cores)),
            (faults.disk_full, lambda: cluster.cores[2]),
        ]
        faults.mount_small_disk(cluster.cores[2], 1024)
        with under_load(cluster) as exporters:
            for fault, choose in draw.sample(kinds, len(kinds)):
                node = choose()
                print(f"{node.name}: {fault.__name__}")
                # The edges acknowledge everything while a core has a fault.
                with exporters.outage() if node in cluster.edges else contextlib.nullcontext(), fault(node):
                    time.sleep(FAULT_SECONDS)
                cluster.settle()


def test_counts_are_exact_after_growing_shrinking_and_losing_a_disk_and_a_zone(tmp_path):
    with Cluster(tmp_path, "abcab", patience=600, store={"shards": 8}) as cluster, under_load(cluster):
        first, second, third, fourth, fifth = cluster.cores
        cluster.start(fourth, fifth)
        cluster.settle()
        first.ctl("core", "drain", second.name)
        assert second.wait() == 0
        third.lose_disk()
        cluster.start(third)
        cluster.settle()
        with faults.killed(first), faults.killed(fourth):
            time.sleep(FAULT_SECONDS)
        cluster.settle()
