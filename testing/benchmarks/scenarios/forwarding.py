"""CPU time and memory of an edge that forwards spans, beside a Collector with `span_metrics` and `file_storage`.

Both forward over gRPC to a core, whose totals are checked. The load is steady, unless the rate is 0.
"""

import contextlib
import statistics

from testing.benchmarks.common import load, print_comparison, print_comparison_head
from testing.harness import ports, processes
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import collector
from testing.harness.waiting import eventually

SCENARIOS = "gzip", "uncompressed", "edited"
REMOVED, ADDED = "http.route", "site"


def add_arguments(parser):
    parser.add_argument("scenarios", nargs="*", default=SCENARIOS, help=" ".join(SCENARIOS) + " edited-gzip")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=20, help="the duration of the load in a round")
    parser.add_argument("--rate", type=int, default=20_000, help="spans per second, or 0 for as many as possible")


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "a"))
    cluster.start()
    [sink] = cluster.cores
    endpoint = f"http://127.0.0.1:{sink.port(ports.OTLP_GRPC)}"
    for name in options.scenarios:
        is_gzip, is_edited = "gzip" in name, "edited" in name
        destination = {
            "endpoint": endpoint,
            "attributes": {"remove": [REMOVED], "add": {ADDED: "a"}} if is_edited else {},
        }
        actions = is_edited and [{"key": REMOVED, "action": "delete"}, {"key": ADDED, "value": "a", "action": "upsert"}]
        exporter = {
            "endpoint": endpoint,
            "tls": {"insecure": True},
            "compression": "gzip" if is_gzip else "none",
            "sending_queue": {"storage": "file_storage"},
        }
        storage = {"file_storage": {"directory": directory / f"queue-{name}", "create_directory": True}}
        with contextlib.ExitStack() as both:
            ours = cluster.add_edge(name)
            ours.config |= {"destinations": {"sink": destination}}
            cluster.start(ours)
            both.callback(ours.stop)
            theirs = collector(directory, {"otlp": exporter}, storage, dimensions=[], batches=True, actions=actions)
            sides = ours, both.enter_context(theirs)
            flags = [
                "--encoder",
                "pdata",
                *(["--rate", str(options.rate)] if options.rate else []),
                *(["--gzip"] if is_gzip else []),
            ]
            rounds = [[measure(side, sink, options.seconds, flags) for side in sides] for _ in range(options.rounds)]
            print_comparison_head(name, "Collector")
            for at, what in enumerate(("CPU-s per million spans", "spans/s")):
                print_comparison(what, *(statistics.median(figures[at] for figures in side) for side in zip(*rounds)))
            print_comparison("peak memory, MiB", *(processes.memory_mib(side.process.pid, "VmHWM") for side in sides))


def measure(side, sink, seconds, flags):
    def arrived():
        return sink.counters("^tributary_edge_spans_accepted_total$")

    cpu, before = processes.cpu_seconds(side.process.pid), arrived()
    report = load(side, seconds, *flags)

    def has_all_arrived():
        assert arrived() - before == report["acked_spans"], (
            f"{arrived() - before} of {report['acked_spans']} spans arrived"
        )
        return True

    eventually(has_all_arrived, every=1)
    cpu = processes.cpu_seconds(side.process.pid) - cpu
    return cpu / report["acked_spans"] * 1e6, float(report["spans_per_second"])
