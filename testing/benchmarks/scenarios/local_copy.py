"""CPU time, memory and disk space of an edge with a local copy, beside a Collector with a Prometheus.

Each side gets 1,000 spans a second of 100 services with 2,000 label sets, all at the same time. The copy evaluates
the default SLOs, and the Prometheus, which scrapes every 15 seconds, has no rules. Both answer three queries of a
dashboard every 30 seconds.
"""

import concurrent.futures
import time

from testing.benchmarks.common import disk_mib, load, print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import ports, processes
from testing.harness.client import CALLS, LATENCY
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import collector
from testing.harness.peers.stores import prometheus_3
from testing.harness.prometheus import scrape_config

LOAD = "--services", "100", "--names", "10", "--outcomes", "2", "--rate", "1000"
MAX_MIB = 512
REFRESH_SECONDS = 30


def add_arguments(parser):
    parser.add_argument("--minutes", type=float, default=20)


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "a"))
    plain, with_copy = cluster.add_edge("plain"), cluster.add_edge("copy")
    with_copy.config["local_copy"] = {"retention": "3d"}
    cluster.start()
    counter = running.enter_context(collector(directory, {}, dimensions=[], batches=True))
    config = scrape_config("spans", counter.port(ports.SPAN_METRICS)) | {"global": {"scrape_interval": "15s"}}
    store = running.enter_context(prometheus_3(directory, config=config))
    names = {
        with_copy: (CALLS, LATENCY),
        store: ("traces_span_metrics_calls_total", "traces_span_metrics_duration_milliseconds_bucket"),
    }
    seconds = 60 * options.minutes
    with concurrent.futures.ThreadPoolExecutor() as pool:
        loads = [pool.submit(load, side, seconds, *LOAD) for side in (plain, with_copy, counter)]
        while concurrent.futures.wait(loads, REFRESH_SECONDS).not_done:
            services = [show_dashboard(side, *metrics) for side, metrics in names.items()]
    assert all(one.result()["acked_spans"] for one in loads) and services == [100, 100], services

    print_head("process", "CPU, % of a core", "peak memory, MiB", "disk, MiB")
    rows = {
        "an edge without a copy": (plain, disk_mib(plain.data)),
        "an edge with a copy": (with_copy, disk_mib(with_copy.data)),
        "the Collector": (counter, 0.0),
        "Prometheus": (store, disk_mib(directory / "prometheus/data")),
    }
    for name, (side, disk) in rows.items():
        pid = side.process.pid
        print_row(name, 100 * processes.cpu_seconds(pid) / seconds, float(processes.memory_mib(pid, "VmHWM")), disk)
    verdicts, peak = Verdicts(), with_copy.memory_mib("VmHWM")
    verdicts.add("MiB of an edge with a copy", f"{peak:.0f}", f"at most {MAX_MIB}", peak <= MAX_MIB)
    return 0 if verdicts.print() else 1


def show_dashboard(store, calls, buckets):
    """Runs the queries for the last hour, and returns the number of services that they show."""
    queries = (
        f"sum by (service_name) (rate({calls}[1m]))",
        f'sum by (service_name) (rate({calls}{{status_code="STATUS_CODE_ERROR"}}[1m]))',
        f"histogram_quantile(0.99, sum by (service_name, le) (rate({buckets}[1m])))",
    )
    now = int(time.time())
    return max(len(store.query_range(query, now - 3600, now, 30)) for query in queries)
