"""Clusters of the previous release are upgraded under load. This build has its format level or a higher one."""

import contextlib
import itertools
import os
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness import faults, otlp, processes, traffic, write_file
from testing.harness.alerts import alertmanager, rule_group
from testing.harness.buckets import Folder
from testing.harness.client import CALLS, total
from testing.harness.cluster import Cluster
from testing.harness.server import Server, default_binary, quick, tributary
from testing.harness.traffic import DAY, HOUR, MINUTE
from testing.harness.waiting import eventually

pytestmark = [pytest.mark.long(minutes=8), pytest.mark.needs("previous")]

SPANS_PER_REQUEST = 50
PAUSE_SECONDS = 0.2

RULE_SECONDS = 10
RULES = rule_group(
    "shop",
    f"{RULE_SECONDS}s",
    {"record": "shop:spans", "expr": f'sum(increase({CALLS}{{service_name="load"}}[{RULE_SECONDS}s]))'},
    # With `for`, an alert whose state was lost would be pending again.
    {"alert": "ShopHasTraffic", "expr": f"sum(rate({CALLS}[2m])) > 0", "for": "20s"},
)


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
            spans = [otlp.Span("load", f"op-{number}", time.time_ns()) for number in range(SPANS_PER_REQUEST)]
            otlp.post_until_acknowledged(client, otlp.as_protobuf(spans))
            otlp.post_until_acknowledged(client, otlp.metrics_protobuf(1, time.time_ns()), path="/v1/metrics")
            self.requests[edge] += 1

    def await_progress(self):
        """Waits until each core has spans that each edge gets from now on."""
        for edge, requests in dict(self.requests).items():
            query = f'sum({CALLS}{{service_name="load", region="{edge.name}"}}) > {(requests + 1) * SPANS_PER_REQUEST}'
            eventually(lambda query=query: all(core.query(query) for core in self._cores()))

    def stop(self):
        self._stopped.set()
        for sender in self._senders:
            sender.result()

    def assert_exact_totals(self, cores):
        for core in (core.with_key(self.key, None) for core in cores):
            for edge, requests in self.requests.items():
                spans = f'{CALLS}{{service_name="load", region="{edge.name}"}}'
                core.await_total(f"increase({spans}[1h])", requests * SPANS_PER_REQUEST)
                core.await_total(f"sum(increase({spans}[1h]))", requests * SPANS_PER_REQUEST)
                core.await_total(f'count_over_time(requests_total{{region="{edge.name}"}}[1h])', requests)

    def restart(self, nodes, binary, kill=False):
        """Restarts one node after the other, as the upgrade guide says."""
        for node in nodes:
            if kill:
                node.kill()
            else:
                assert node.stop() == 0
            node.binary = binary
            self.cluster.start(node)
            self.cluster.settle()
            self.await_progress()

    def _cores(self):
        return [core.with_key(self.key, None) for core in self.cluster.running()]


class History:
    """A week in which each edge has got spans in every minute, and in each hour one more than in the hour before."""

    def __init__(self, cluster):
        self.key = cluster.create_key("history", "--tenant", "shop", "--scope", "write,read")
        cluster.await_tenant_registry()
        self.end = int(time.time()) // HOUR * HOUR
        self.start = self.end - 7 * DAY
        self.spans_by_hour = dict.fromkeys(range(self.start + HOUR, self.end + 1, HOUR), 0)
        templates = [traffic.template(f"op-{number}", 10**number * 10**5, number == 3) for number in range(4)]
        for edge in cluster.edges:
            sender = traffic.Sender(edge.with_key(self.key, None))
            for second in range(self.start + MINUTE // 2, self.end, MINUTE):
                hour = (second - self.start) // HOUR
                counts = {0: 1, 1: 2, 2: 1, 3: 1 + hour}
                sender.add(traffic.resource("history"), templates, counts, second)
                self.spans_by_hour[self.start + (hour + 1) * HOUR] += sum(counts.values())
            sender.flush()
        self.await_exact(cluster.cores)
        for core in cluster.cores:
            operator = core.with_key(cluster.key_file.read_text().strip(), None)
            assert operator.post_form("admin/tsdb/checkpoint", {}).status in (200, 204)

    def await_exact(self, cores):
        def is_exact(core, by):
            query = f'sum(sum by ({by}) (increase({CALLS}{{service_name="history"}}[1h])))'
            found = core.with_key(self.key, None).query_range(query, self.start + HOUR, self.end, HOUR)
            assert found == {(): list(self.spans_by_hour.items())}
            return True

        # The first label is read from the aggregates, and the second from the label sets.
        for core, by in itertools.product(cores, ("region", "span_name")):
            eventually(lambda core=core, by=by: is_exact(core, by), every=1)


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


def test_history_backup_and_a_firing_alert_outlast_the_upgrade(tmp_path, previous):
    """The nodes have their default configuration."""
    with Folder(tmp_path) as bucket, alertmanager(tmp_path) as (url, webhook):
        config = {
            "listen": {"require_api_keys": "always"},
            "backup": bucket.config,
            "rules": {"alertmanagers": [{"url": url}]},
        }
        with Cluster(tmp_path, "abc", binary=previous, **config) as cluster:
            *upgraded_edges, _ = map(cluster.add_edge, ("eu", "us", "old"))
            cores = cluster.cores
            cluster.start()
            cluster.settle()
            cluster.apply_tenant("shop")
            history = History(cluster)
            old_backup = copy_of_backup(cluster, bucket)
            rules = write_file(tmp_path, "rules.yml", {"groups": [RULES]})
            cores[0].ctl_text("rule", "apply", rules, "--tenant", "shop")

            with Load(cluster) as load:
                eventually(lambda: webhook.named("ShopHasTraffic"), 2 * MINUTE)
                began = int(time.time())
                load.restart(cores[:2], default_binary())
                load.restart([cores[0]], previous)
                history.await_exact(cores)
                load.restart([cores[2], cores[0], *upgraded_edges], default_binary())
                cores[0].ctl("upgrade", "finish")
                load.await_progress()
                ended = int(time.time())
                load.stop()

            stop_edges(cluster)
            load.assert_exact_totals(cores)
            history.await_exact(cores)
            assert cores[0].ctl("loss", "list") == []
            assert_rules_have_no_gap(cores[0].with_key(load.key, None), began, ended)
            assert [alert["status"] for alert in webhook.named("ShopHasTraffic")] == ["firing"]
            names = {alert["labels"]["alertname"] for alert in webhook.alerts}
            assert names == {"ShopHasTraffic", "TributaryWatchdog"}
            new_backup = copy_of_backup(cluster, bucket)

    with restored(old_backup, bucket) as core:
        history.await_exact([core])
    # This one has objects of both releases.
    with restored(new_backup, bucket) as core:
        history.await_exact([core])
        load.assert_exact_totals([core])
        assert_rules_have_no_gap(core.with_key(load.key, None), began, ended)


def stop_edges(cluster):
    """An edge sends what it has before it exits. A total that is still rising could pass through the right value."""
    for edge in cluster.edges:
        assert edge.stop() == 0


def copy_of_backup(cluster, bucket):
    cluster.restorable_time()
    with contextlib.ExitStack() as pauses:
        for core in cluster.cores:
            pauses.enter_context(faults.paused(core))
        return shutil.copytree(bucket.directory / "objects", cluster.directory / f"backup-{time.time_ns()}/objects")


@contextlib.contextmanager
def restored(objects, bucket):
    with Server(objects.parent, config={"listen": {"require_api_keys": "always"}}) as core:
        config = write_file(core.directory, "restore.yaml", {"backup": bucket.config})
        tributary("restore", f"file://{objects}", "--data", core.data, "--config", config)
        core.start()
        yield core


def assert_rules_have_no_gap(core, began, ended):
    times = range(began // RULE_SECONDS * RULE_SECONDS + RULE_SECONDS, ended + 1, RULE_SECONDS)

    def stored(selector):
        return [point for points in core.raw_samples(selector, began, ended).values() for point in points]

    eventually(lambda: len(stored("shop:spans")) >= len(times))
    assert stored("shop:spans") == [(at, total(core.query(RULES["rules"][0]["expr"], at))) for at in times]
    assert stored('ALERTS{alertname="ShopHasTraffic", alertstate="firing"}') == [(at, 1) for at in times]


def test_counts_are_exact_after_a_rolling_upgrade_with_a_rollback(newest_level, cluster, previous):
    *cores, late = cluster.cores
    upgraded_edge, old_edge = cluster.edges
    level = cores[0].ctl("status")["level"]
    print(f"The previous release has level {level}, and this build has level {newest_level}.")

    with Load(cluster) as load:
        load.await_progress()
        load.restart([*cores[:2], upgraded_edge], default_binary())
        if newest_level > level:
            assert "core-" in cores[0].ctl_refusal("upgrade", "finish")
            assert "once all cores run the new build" in cores[0].ctl_text("status")
        # A change of the API keys has each core write its cluster metadata.
        cluster.create_key("half-way", "--tenant", "shop", "--scope", "read")
        load.await_progress()
        # The previous release reads what this build has written: a checkpoint, and after a kill its logs.
        load.restart([cores[0]], previous)
        load.restart([cores[1], upgraded_edge], previous, kill=True)
        load.restart([*cores, upgraded_edge], default_binary())
        assert cores[0].ctl("status")["level"] == level
        assert ("can no longer roll back" in cores[0].ctl_text("status")) == (newest_level > level)
        # A core copies what it cannot read from the others, so the totals would not show it.
        assert [node.name for node in (*cores, upgraded_edge) if "damaged" in node.log.read_text()] == []

        assert cores[0].ctl("upgrade", "finish")["level"] == newest_level
        load.await_progress()
        assert_follows_api_keys(cluster, old_edge)
        assert_is_replaced(cluster, cores[3])
        if newest_level > level:
            assert_cannot_roll_back(cluster, cores[0], previous)
        load.restart([cores[0]], default_binary())
        load.restart([*cores[1:3], upgraded_edge], default_binary(), kill=True)
        load.restart([old_edge], previous, kill=True)
        load.stop()

    stop_edges(cluster)
    load.assert_exact_totals(cluster.running())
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
