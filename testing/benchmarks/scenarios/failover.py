"""The pause of writes after the crash of a core, and during planned changes of a cluster.

An edge with windows of one second writes to all shards of three cores. The pause is the longest time that it waits for
an acknowledgement, rounded up to a bucket of `tributary_edge_ack_duration_seconds`.
"""

import contextlib
import threading
import time

from testing.benchmarks.common import print_head, print_row
from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster

CALM_SECONDS = 10


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=3, help="how often a core is killed, and how often restarted")


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "abca", patience=600))
    edge, fourth, over, sent = cluster.add_edge("eu", window="1s", grace="0s"), cluster.cores[3], threading.Event(), []
    cluster.start(*cluster.cores[:3], edge)
    cluster.settle()

    def send():
        while not over.wait(0.5):
            otlp.send(edge, [otlp.Span("load", f"op-{number}", time.time_ns()) for number in range(500)])
            sent.append(500)

    def core_of_edge():
        """The core that the edge is connected to, whose loss is the worst case."""
        [listed] = cluster.running()[0].ctl("edge", "list")
        return next(core for core in cluster.cores if core.name == listed["core"])

    @contextlib.contextmanager
    def measured(event):
        before = edge.counters_by("tributary_edge_ack_duration_seconds_bucket", "le")
        yield
        time.sleep(CALM_SECONDS)
        after = edge.counters_by("tributary_edge_ack_duration_seconds_bucket", "le")
        added = {float(bound): count - before[bound] for bound, count in after.items()}
        print_row(event, min(bound for bound, count in added.items() if count == max(added.values())))

    (sender := threading.Thread(target=send, daemon=True)).start()
    time.sleep(CALM_SECONDS)
    print_head("event", "longest pause of writes, at most, s")
    with measured("nothing"):
        pass
    for _ in range(options.rounds):
        with measured("`kill -9` of a core"):
            (core := core_of_edge()).kill()
        cluster.start(core)
        cluster.settle()
        with measured("a core is restarted, as in a rolling upgrade"):
            (core := core_of_edge()).stop()
            cluster.start(core)
            cluster.settle()
    with measured("a fourth core joins"):
        cluster.start(fourth)
        cluster.settle()
    with measured("a core is drained"):
        fourth.ctl("core", "drain", cluster.cores[0].name)
    over.set()
    sender.join()
    fourth.await_total(f"sum({CALLS})", sum(sent))
