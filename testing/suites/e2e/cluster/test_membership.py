"""What an operator does to a running cluster. The tests are the steps of one scenario, and run in order."""

import signal
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually


class Shop(Cluster):
    """A cluster that remembers how many spans of the service `shop` it has acknowledged."""

    sent = 0

    def send(self, node):
        otlp.send(node, [span for number in range(20) for span in otlp.spans(1, "shop", f"op-{number}")])
        self.sent += 20

    def assert_all_cores_count_all_spans(self):
        self.send(self.edges[0])
        for core in self.running():
            core.await_total(f'sum({CALLS}{{service_name="shop"}})', self.sent)


@pytest.fixture(scope="module")
def cluster(directory):
    """Three running cores, a fourth that has not joined yet, and an edge."""
    config = quick(store={"shards": 4})
    with Shop(directory, "abcd", **config) as cluster:
        cluster.start(*cluster.cores[:3], cluster.add_edge("edge-1"))
        cluster.settle()
        cluster.assert_all_cores_count_all_spans()
        yield cluster


def test_one_of_three_cores_cannot_be_drained(cluster):
    assert "fewer than three" in cluster.cores[0].ctl_refusal("core", "drain", "core-2")


def test_new_core_gets_replicas_and_leaderships(cluster):
    cluster.start(cluster.cores[3])
    assert [core["shards"] > 0 for core in cluster.settle()["cores"]] == [True] * 4
    eventually(lambda: all(core["leaderships"] for core in cluster.cores[0].ctl("core", "list")), every=1)
    cluster.assert_all_cores_count_all_spans()


def test_data_expires_by_the_retention_of_the_cluster_and_not_by_that_in_the_file_of_a_core(cluster):
    first, _, third, _ = cluster.cores
    then, old = int(time.time()) - 3 * 86_400, f'{CALLS}{{service_name="old"}}'
    otlp.send(cluster.edges[0], otlp.spans(1, "old", "op", then * 10**9))
    first.await_total(old, 1, then + 20)
    third.config["store"] = {"retention": {"raw": "1d", "hours": "0s"}}
    assert third.stop() == 0
    cluster.start(third)
    cluster.settle()
    cluster.assert_all_cores_count_all_spans()
    assert list(first.query(old, then + 20).values()) == [1]

    shorten = "settings", "set", "store.retention.raw", "1d"
    assert "--force" in first.ctl_refusal(*shorten)
    assert first.ctl(*shorten, "--force")["store.retention.raw"] == "1d"
    first.ctl("settings", "set", "store.retention.hours", "0s", "--force")
    first.await_total(old, 0, then + 20)


def test_core_that_is_removed_while_it_hangs_exits_and_can_join_again_as_a_new_node(cluster):
    first, *_, fourth = cluster.cores
    earlier_id = fourth.ctl("status")["node"]
    assert "is running" in first.ctl_refusal("core", "remove", "core-4")
    fourth.process.send_signal(signal.SIGSTOP)
    eventually(lambda: "since core-4 is " in first.ctl_text("status"), every=1)
    assert len(eventually(lambda: first.ctl("core", "remove", "core-4"), every=1)["cores"]) == 3
    assert fourth.stop(signal.SIGCONT) == 1 and "was removed" in fourth.log.read_text()
    fourth.lose_disk()
    cluster.start(fourth)
    assert fourth.ctl("status")["node"] != earlier_id
    assert len(cluster.settle()["cores"]) == 4
    cluster.assert_all_cores_count_all_spans()


def test_drained_core_delivers_the_spans_in_its_own_journal_and_exits(cluster):
    second = cluster.cores[1]
    cluster.send(second)
    assert len(second.ctl("core", "drain", "core-2")["cores"]) == 3
    assert second.wait() == 0
    cluster.assert_all_cores_count_all_spans()


def test_core_that_has_lost_its_disk_gets_its_replicas_back(cluster):
    third = cluster.cores[2]
    third.lose_disk()
    cluster.send(cluster.edges[0])
    # A name cannot be reused until the cluster has noticed that its node is down.
    eventually(lambda: "since core-3 is " in cluster.cores[0].ctl_text("status"), every=1)
    cluster.start(third)
    assert "every shard has three" in third.ctl_text("status", "--wait")
    cluster.assert_all_cores_count_all_spans()


def test_removed_edge_exits_and_does_not_start_again(cluster):
    [edge] = cluster.edges
    cluster.cores[0].ctl("edge", "remove", "edge-1", "--force")
    assert edge.wait() == 1 and "was removed" in edge.log.read_text()
    edge.spawn()
    assert edge.wait() == 1
