"""Quantiles and sampled totals beside the true ones, and beside those of the Collector's `span_metrics`."""

import bisect
import collections
import contextlib
import math
import random
import time

from testing.benchmarks.common import print_head, print_row
from testing.harness import oracle, otlp, ports
from testing.harness.client import CALLS, LATENCY, by_label, total
from testing.harness.local_cluster import local_cluster
from testing.harness.peers.collector import collector, scrape
from testing.harness.peers.stores import prometheus_3
from testing.harness.prometheus import prometheus, scrape_config
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

# Each service's latency is a mix of log-normal distributions: (share, median in milliseconds, sigma).
SHAPES = {
    "cache": [(1, 0.2, 0.5)],
    "database": [(1, 4, 0.75)],
    "api": [(1, 45, 0.15)],
    "search": [(0.8, 3, 0.3), (0.2, 250, 0.4)],
    "checkout": [(0.97, 300, 0.4), (0.03, 2200, 0.25)],
    "model": [(1, 6000, 0.75)],
    "agent": [(1, 60_000, 0.7)],
}
QUANTILES = 0.5, 0.9, 0.99
SECONDS, SPANS_PER_SECOND = 20, 1000  # of each service
SAMPLED_SPANS = 500_000
THEIR_NATIVE_LATENCY = "traces_span_metrics_duration_milliseconds"
THEIR_LATENCY = f"{THEIR_NATIVE_LATENCY}_bucket"


def add_arguments(parser):
    parser.add_argument("scenarios", nargs="*", default=["quantiles", "sampling"], help="quantiles sampling")


def main(options, directory, _):
    for name in options.scenarios:
        with contextlib.ExitStack() as running:
            {"quantiles": quantiles, "sampling": sampling}[name](directory / name, running, random.Random(1))


def duration_ns(draw, service):
    [(_, median_ms, sigma)] = draw.choices(SHAPES[service], [share for share, *_ in SHAPES[service]])
    return int(1e6 * median_ms * draw.lognormvariate(0, sigma))


def quantiles(directory, running, draw):
    core, *edges = running.enter_context(local_cluster(directory, 1, 2))
    counter = running.enter_context(collector(directory, {}, dimensions=[], flush_interval="1s"))
    theirs = running.enter_context(prometheus(directory, scrape_config("spans", counter.port(ports.SPAN_METRICS))))
    native = running.enter_context(prometheus_3(directory / "native", "--web.enable-otlp-receiver"))
    exponential = running.enter_context(
        collector(directory, {}, dimensions=[], flush_interval="1s", exponential_to=native.url("/api/v1/otlp"))
    )
    sent = collections.defaultdict(list)

    def send(edge, count):
        batch = [
            otlp.Span(service, "call", time.time_ns(), duration_ns(draw, service))
            for service in SHAPES
            for _ in range(count)
        ]
        for receiver in edge, counter, exponential:
            otlp.send(receiver, batch, otlp.PROTOBUF)
        for span in batch:
            sent[span.service].append(span.duration_ns)

    # Prometheus does not count the spans before the first scrape of a series.
    send(edges[0], 1)
    eventually(lambda: len(theirs.query(f'{THEIR_LATENCY}{{le="+Inf"}}')) == len(SHAPES))
    native.await_total(f"histogram_count({THEIR_NATIVE_LATENCY})", len(SHAPES))
    for second in range(SECONDS):
        send(edges[second % 2], SPANS_PER_SECOND)
        time.sleep(1)
    for side, metric in (core, LATENCY), (theirs, THEIR_LATENCY):
        side.await_total(f'{metric}{{le="+Inf"}}', sum(map(len, sent.values())))
    native.await_total(f"histogram_count({THEIR_NATIVE_LATENCY})", sum(map(len, sent.values())))

    sides = {
        "Tributary": (core, LATENCY),
        "Collector and Prometheus": (theirs, THEIR_LATENCY),
        "the same with exponential histograms": (native, THEIR_NATIVE_LATENCY),
    }
    print_head("service", "quantile", "true, ms", *(title for name in sides for title in (name, "error, %")))
    for service, durations in sent.items():
        durations.sort()
        own = f'{{service_name="{service}"}}'
        buckets = by_label(core.query(f"sum by (le) ({LATENCY}{own})"), "le")
        expected = {le: bisect.bisect_right(durations, le * 1e6) for le in oracle.LES}
        assert {float(le): count for le, count in buckets.items()} == expected, service
        for quantile in QUANTILES:
            true_ms, cells = durations[math.ceil(quantile * len(durations)) - 1] / 1e6, []
            for side, metric in sides.values():
                found = total(side.query(f"histogram_quantile({quantile}, sum by (le) (rate({metric}{own}[5m])))"))
                cells += [found, f"{100 * (found / true_ms - 1):+.2f}"]
            print_row(service, quantile, true_ms, *cells)
    print("\nEach `le` series of Tributary equals the sender's count.")


def sampling(directory, running, draw):
    ours = running.enter_context(Server(directory, config=quick()))
    ours.start()
    exporter = {"endpoint": f"127.0.0.1:{ours.port(ports.OTLP_GRPC)}", "tls": {"insecure": True}}
    exporters = {"otlp": exporter | {"sending_queue": {"enabled": False}}}
    print_head("sampler", "spans sent", "spans seen", "Tributary", "error, %", "`span_metrics`", "error, %")
    for mode, percent in ("proportional", 10), ("proportional", 1), ("hash_seed", 10), ("hash_seed", 1):
        service, sampler = f"{mode}-{percent}", {"mode": mode, "sampling_percentage": percent}
        with collector(directory, exporters, dimensions=[], flush_interval="1s", sampler=sampler) as sampling:
            for _ in range(SAMPLED_SPANS // 10_000):
                batch = [
                    otlp.Span(service, "call", time.time_ns(), trace_id=draw.getrandbits(128)) for _ in range(10_000)
                ]
                otlp.send(sampling, batch, otlp.PROTOBUF)
            time.sleep(5)  # Both sides publish their counts every second.
            theirs = sum(value for labels, value in scrape(sampling) if labels["__name__"].endswith("_calls_total"))
        own = f'{{service_name="{service}"}}'
        seen, found = (total(ours.query(metric + own)) for metric in (CALLS.replace("calls", "seen_spans"), CALLS))
        cells = [cell for count in (found, theirs) for cell in (count, f"{100 * (count / SAMPLED_SPANS - 1):+.2f}")]
        print_row(f"{mode}, {percent} %", f"{SAMPLED_SPANS:,}", seen, *cells)
