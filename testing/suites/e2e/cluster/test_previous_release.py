"""A cluster of the previous release is upgraded under load. This build has its format level or a higher one."""

import contextlib
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness import otlp, processes, write_file
from testing.harness.buckets import Folder
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import default_binary, quick
from testing.harness.waiting import eventually

pytestmark = [pytest.mark.long(minutes=3), pytest.mark.needs("previous")]

SPANS_PER_REQUEST = 50
PAUSE_SECONDS = 0.2


class Load(contextlib.ExitStack):
    """Sends spans and samples to each edge, and repeats every request until it is acknowledged."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster = cluster
        self.key = cluster.create_key("load", "--tenant", "shop", "--scope", "write,read")
        self.requests = dict.fromkeys(cluster.edges, 0)
        self._stopped = threading.Event()
        threads = self.enter_context(ThreadPoolExecutor())
        self.callback(self._stopped.set)
        self._senders = [threads.submit(self._send, edge) for edge in cluster.edges]

    def _send(self, edge):
        client = edge.with_key(self.key, None)
        while not self._stopped.wait(PAUSE_SECONDS):
            spans = [otlp.Span(edge.name, f"op-{number}", time.time_ns()) for number in range(SPANS_PER_REQUEST)]
            otlp.post_until_acknowledged(client, otlp.as_protobuf(spans))
            otlp.post_until_acknowledged(client, otlp.metrics_protobuf(1, time.time_ns()), path="/v1/metrics")
            self.requests[edge] += 1

    def await_progress(self):
        """Waits until each core has spans that each edge gets from now on."""
        for edge, requests in dict(self.requests).items():
            query = f'sum({CALLS}{{region="{edge.name}"}}) > {(requests + 1) * SPANS_PER_REQUEST}'
            eventually(lambda query=query: all(core.query(query) for core in self._cores()))

    def stop(self):
        self._stopped.set()
        for sender in self._senders:
            sender.result()

    def assert_exact_totals(self):
        for core in self._cores():
            for edge, requests in self.requests.items():
                region = f'{{region="{edge.name}"}}'
                core.await_total(f"increase({CALLS}{region}[1h])", requests * SPANS_PER_REQUEST)
                core.await_total(f"sum(increase({CALLS}{region}[1h]))", requests * SPANS_PER_REQUEST)
                core.await_total(f"count_over_time(requests_total{region}[1h])", requests)

    def _cores(self):
        return [core.with_key(self.key, None) for core in self.cluster.running()]


@pytest.fixture
def previous():
    return os.environ["TRIBUTARY_PREVIOUS_BIN"]


@pytest.fixture
def newest_level(tmp_path):
    with Cluster(tmp_path / "new", "a", **quick()) as cluster:
        cluster.start()
        return cluster.cores[0].ctl("status")["level"]


@pytest.fixture
def cluster(tmp_path, previous):
    """Four cores, so that one can be replaced, and two edges. A fifth core has not joined."""
    with Folder(tmp_path) as bucket:
        config = quick(rules={"builtin_alerts": False}, listen={"require_api_keys": "always"}, backup=bucket.config)
        config["edge"]["shutdown"] = {"delay": "0s", "timeout": "1m"}
        with Cluster(tmp_path, "abcde", binary=previous, **config) as cluster:
            cluster.start(*cluster.cores[:4], cluster.add_edge("upgraded"), cluster.add_edge("old"))
            cluster.settle()
            cluster.apply_tenant("shop")
            yield cluster


def test_counts_are_exact_after_a_rolling_upgrade_with_a_rollback(newest_level, cluster, previous):
    *cores, late = cluster.cores
    upgraded_edge, old_edge = cluster.edges
    level = cores[0].ctl("status")["level"]
    print(f"The previous release has level {level}, and this build has level {newest_level}.")

    def restart(nodes, binary, kill=False):
        for node in nodes:
            if kill:
                node.kill()
            else:
                assert node.stop() == 0
            node.binary = binary
            cluster.start(node)
            cluster.settle()
            load.await_progress()

    with Load(cluster) as load:
        load.await_progress()
        restart([*cores[:2], upgraded_edge], default_binary())
        if newest_level > level:
            assert "core-" in cores[0].ctl_refusal("upgrade", "finish")
        # A change of the API keys has each core write its cluster metadata.
        cluster.create_key("half-way", "--tenant", "shop", "--scope", "read")
        load.await_progress()
        # The previous release reads what this build has written: a checkpoint, and after a kill its logs.
        restart([cores[0]], previous)
        restart([cores[1], upgraded_edge], previous, kill=True)
        restart([*cores, upgraded_edge], default_binary())
        assert cores[0].ctl("status")["level"] == level
        # A core copies what it cannot read from the others, so the totals would not show it.
        assert [node.name for node in (*cores, upgraded_edge) if "damaged" in node.log.read_text()] == []

        assert cores[0].ctl("upgrade", "finish")["level"] == newest_level
        load.await_progress()
        assert_follows_api_keys(cluster, old_edge)
        assert_is_replaced(cluster, cores[3])
        if newest_level > level:
            assert_cannot_roll_back(cluster, cores[0], previous)
        restart([cores[0]], default_binary())
        restart([*cores[1:3], upgraded_edge], default_binary(), kill=True)
        restart([old_edge], previous, kill=True)
        load.stop()

    # An edge sends what it has before it exits. A total that is still rising could pass through the right value.
    for edge in cluster.edges:
        assert edge.stop() == 0
    load.assert_exact_totals()
    assert cores[0].ctl("loss", "list") == []
    if newest_level > level:
        assert_is_too_old(cluster, late)


def assert_follows_api_keys(cluster, edge):
    client = edge.with_key(cluster.create_key("new", "--tenant", "shop", "--scope", "write"), None)
    eventually(lambda: otlp.post(client, b"{}").status == 200)
    cluster.cores[0].ctl("key", "revoke", "new")
    eventually(lambda: otlp.post(client, b"{}").status == 401)


def assert_is_replaced(cluster, core):
    ctl = cluster.cores[0].ctl
    core.kill()
    ctl("settings", "set", "cluster.replace_after", "10s")
    eventually(lambda: core.name not in [member["name"] for member in ctl("status")["cores"]], every=1)
    ctl("settings", "set", "cluster.replace_after", "15m")
    cluster.settle()


def assert_cannot_roll_back(cluster, core, previous):
    assert core.stop() == 0
    core.binary = previous
    core.spawn()
    assert core.wait() == 1 and re.search("too old|the data folder has format", core.log.read_text())
    core.binary = default_binary()
    cluster.start(core)


def assert_is_too_old(cluster, core):
    """The binary of this core can neither join the cluster nor restore its backup."""
    core.spawn()
    assert core.wait() == 1 and "too old" in core.log.read_text()
    cluster.restorable_time()
    flags = "--data", cluster.directory / "copy", "--config", write_file(cluster.directory, "copy.yaml", core.config)
    assert "too old" in processes.run([core.binary, "restore", core.config["backup"]["url"], *flags], fails=True).stderr
