"""Nodes renew their certificates."""

import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

LIFETIME_SECONDS = 60


@pytest.mark.long(minutes=1)
def test_nodes_renew_their_certificates_and_outlive_the_first_ones(directory):
    with Cluster(directory, "abc", **quick(cluster={"certificate_lifetime": f"{LIFETIME_SECONDS}s"})) as cluster:
        edge = cluster.add_edge("edge-1")
        cluster.start()
        first_expired = time.monotonic() + LIFETIME_SECONDS
        eventually(lambda: time.monotonic() > first_expired, every=1)
        nodes = *cluster.cores, edge
        eventually(lambda: all(20 < node.counters("certificate_remaining") <= LIFETIME_SECONDS for node in nodes))
        otlp.send(edge, otlp.spans(5, "shop", "op"))
        for core in cluster.cores:
            core.await_total(f'{CALLS}{{service_name="shop"}}', 5)
