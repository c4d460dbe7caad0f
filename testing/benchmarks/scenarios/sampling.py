"""CPU time and memory of an edge that samples traces, beside a Collector with `span_metrics` and `tail_sampling`.

Both keep failed traces and 10 % of the others, and get a steady load at the same time. CPU time is measured once the
first spans have waited for the whole time, so that both are in their steady state.
"""

import concurrent.futures
import statistics
import time

from testing.benchmarks.common import load, print_comparison, print_comparison_head
from testing.harness import ports, processes
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import POLICIES, TAIL_SAMPLING, collector


def add_arguments(parser):
    parser.add_argument("--wait", type=int, default=300, help="the seconds for which spans wait")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=40, help="the duration of a round")
    parser.add_argument("--rate", type=int, default=20_000, help="spans per second")
    parser.add_argument("--gzip", action="store_true")


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "a"))
    [sink], ours, wait = cluster.cores, cluster.add_edge("eu"), f"{options.wait}s"
    target = {
        "endpoint": f"http://127.0.0.1:{sink.port(ports.OTLP_GRPC)}",
        "compression": "gzip" if options.gzip else "none",
    }
    ours.config |= {"destinations": {"sink": target | {"sampled": True}}}
    cluster.start()
    cluster.apply_tenant("default", tail_sampling={"policies": POLICIES, "wait": wait})
    cluster.await_tenant_registry()
    exporter = target | {"tls": {"insecure": True}, "sending_queue": {"storage": "file_storage"}}
    storage = {"file_storage": {"directory": directory / "queue", "create_directory": True}}
    sampling = TAIL_SAMPLING | {"decision_wait": wait, "num_traces": options.rate * options.wait}
    theirs = collector(directory, {"otlp": exporter}, storage, dimensions=[], batches=True, tail_sampling=sampling)
    sides = ours, running.enter_context(theirs)
    flags = "--encoder", "pdata", "--rate", str(options.rate), *(["--gzip"] if options.gzip else [])
    warm_up, times = options.wait + 20, []
    with concurrent.futures.ThreadPoolExecutor() as threads:
        loads = [threads.submit(load, side, warm_up + options.rounds * options.seconds, *flags) for side in sides]
        for seconds in [warm_up] + [options.seconds] * options.rounds:
            time.sleep(seconds)
            times.append([processes.cpu_seconds(side.process.pid) for side in sides])
    millions = options.rate * options.seconds / 1e6
    rounds = [[(after - before) / millions for before, after in zip(side, side[1:])] for side in zip(*times)]
    print_comparison_head("tail sampling", "Collector")
    print_comparison("CPU-s per million spans, median", *map(statistics.median, rounds))
    print_comparison("the same, mean", *map(statistics.mean, rounds))
    print_comparison("spans/s", *(float(one.result()["spans_per_second"]) for one in loads))
    print_comparison("peak memory, MiB", *(processes.memory_mib(side.process.pid, "VmHWM") for side in sides))
    kept, received = (ours.counters(f"^tributary_tail_sampling_{name}_spans_total$") for name in ("kept", "received"))
    print(f"\nThe edge has kept {kept / received:.1%} of the spans, including the traces of exemplars.")
