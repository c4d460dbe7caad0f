"""A panic in any kind of long-lived task must not leave a node that reports healthy and does no work.

The kinds are taken from the nodes' logs, so a new task is tested as soon as this configuration starts it.
"""

import json
import re
import signal

import pytest

from testing.harness import otlp, ports, write_file
from testing.harness.alerts import rule_group
from testing.harness.buckets import Folder
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import quick
from testing.harness.sink import Sink
from testing.harness.waiting import eventually

INJECTED = "this panic was injected by a test"
# If these were missing, the search in the logs would be broken.
KNOWN_TASKS = {
    "core": {"a task of openraft", "the proposer of a shard", "the evaluation of a rule group", "the Raft log"},
    "edge": {"the sequencer", "a shard sender", "the sender to a destination", "the release of sampled spans"},
}
# The tasks that a node may survive. Every other one, the sequencer above all, has to stop it.
RESTARTED = {
    "a TCP connection of the link",
    "a connection of the link",
    "a request on the link",
    "a task of openraft",
    "the Parquet export",
    "the backfill of rules",
    "the cleanup of a removed tenant",
    "the cleanup of removed targets",
    "the evaluation of a rule group",
    "the healing of outages",
    "the learning of templates",
    "the orders to heal outages",
    "the proposer of a shard",
    "the remote write to a target",
    "the rules of a tenant",
    "the search for handovers",
    "the search for incidents",
    "the update of SLO thresholds",
    "the watch over lagging rule groups",
    "the watch over late edges",
}


class Trial:
    """A core and an edge with most features, and the number of spans that they have acknowledged."""

    def __init__(self, cluster, sink):
        self.cluster, self.sink, self.sent = cluster, sink, 0
        self.nodes = {"core": cluster.cores[0], "edge": cluster.edges[0]}

    def send_span(self):
        """Returns the span's name, which is new."""
        name = f"operation-{self.sent}"
        otlp.send(self.nodes["edge"], otlp.spans(1, "shop", name))
        self.sent += 1
        return name

    def assert_works(self):
        """New spans are counted exactly once, forwarded, and seen by a rule."""
        names = [self.send_span() for _ in range(16)]
        self.nodes["core"].await_total(f'sum({CALLS}{{service_name="shop"}})', self.sent)
        self.nodes["core"].await_total("shop:calls", self.sent)
        eventually(lambda: set(names) <= {span.name for span in self.sink.spans()})


@pytest.fixture(scope="module")
def trial(directory):
    with Sink() as sink, Folder(directory) as bucket:
        config = quick(backup=bucket.config, parquet_export={"url": f"file://{directory}/parquet"})
        with Cluster(directory, "a", **config) as cluster:
            destination = {"endpoint": sink.url, "protocol": "http", "compression": "none"}
            destinations = {"all": destination, "sampled": destination | {"sampled": True}}
            cluster.add_edge("eu").config |= {"destinations": destinations}
            for node in (*cluster.cores, *cluster.edges):
                node.config |= {"log": {"format": "json"}}
                node.environment = {"RUST_LOG": "tributary=info,tributary_runtime=trace"}
            cluster.start()
            cluster.apply_tenant("default", tail_sampling={"policies": [{"keep": "100%"}]})
            rule = {"record": "shop:calls", "expr": f'sum({CALLS}{{service_name="shop"}})'}
            rules = write_file(directory, "rules.yml", {"groups": [rule_group("shop", "1s", rule)]})
            cluster.cores[0].ctl("rule", "apply", rules)
            cluster.await_tenant_registry()
            yield Trial(cluster, sink)


# Only TCP has a task on the edge. With the default transport, it would start whenever QUIC happens to be slow.
@pytest.mark.parametrize(("role", "transport"), [("core", "quic"), ("edge", "tcp")])
def test_a_node_restarts_the_task_and_reports_it_or_exits(trial, role, transport):
    node, edge = trial.nodes[role], trial.nodes["edge"]
    edge.kill()
    edge.config["link"] = {"transport": transport}
    edge.start()
    trial.assert_works()
    tasks = started_tasks(node)
    assert KNOWN_TASKS[role] <= tasks
    for task in sorted(tasks):
        node.kill()
        node.log.write_text("")
        node.environment["TRIBUTARY_INJECTED_PANIC"] = task
        print(f"{role}: {task}", end=": ")
        inject(trial, node, task)
        if task in RESTARTED:
            trial.assert_works()
            health = node.request(ports.HEALTH, "GET", "/health/status").json()["components"]["tasks"]
            assert health["status"] == "StatusRecoverableError" and task in health["error"]
            assert node.counters("^tributary_task_failures_total$") == 1, task
        else:
            assert node.wait() == 1, task
            [verdict] = re.findall(".*tributary failed.*", node.log.read_text())
            assert f"{task} panicked: {INJECTED}" in verdict
        print("restarted" if task in RESTARTED else "the node exited")
    node.kill()
    del node.environment["TRIBUTARY_INJECTED_PANIC"]
    node.start()
    trial.assert_works()


def inject(trial, node, task):
    """Starts the node, and makes the task panic. A task that ends by itself may panic during the start."""

    def has_panicked():
        return INJECTED in node.log.read_text()

    node.spawn()
    eventually(lambda: node.is_ready or has_panicked())
    if node.role == "edge" and not has_panicked() and task not in started_tasks(node):
        # The tasks of forwarding, of sampling and of a flush start with a tenant's first span.
        trial.send_span()
    eventually(lambda: task in started_tasks(node))
    if not has_panicked():
        node.process.send_signal(signal.SIGUSR1)
    eventually(has_panicked)


def started_tasks(node):
    lines = re.findall(r"^\{.*a task has started.*\}$", node.log.read_text(), re.M)
    return {json.loads(line)["task"] for line in lines}
