"""Native histograms and exemplars from a real Prometheus and from the Python SDK, beside Prometheus 3."""

import contextlib
import multiprocessing
import os
import random
import statistics
import time

import pytest
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider

from testing.harness import answers, ports
from testing.harness.client import Client, total
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import metrics_collector
from testing.harness.peers.stores import prometheus_3
from testing.harness.prometheus import scrape_config
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus")

METRIC = "prometheus_http_request_duration_seconds"
MESSAGES = {"1.0": "prometheus.WriteRequest", "2.0": "io.prometheus.write.v2.Request"}
# H stands for a selector of histograms.
QUERIES = """
H
rate(H[10s])
increase(H[1m])
irate(H[10s])
delta(H[10s])
idelta(H[10s])
sum(H)
sum by (job) (rate(H[10s]))
avg by (job) (rate(H[10s]))
count by (job) (H)
histogram_quantile(0.9, rate(H[10s]))
histogram_quantile(0.5, sum(increase(H[20s])))
histogram_fraction(0.0002, 0.002, rate(H[10s]))
histogram_count(rate(H[10s]))
histogram_sum(increase(H[10s]))
histogram_avg(rate(H[10s]))
histogram_stddev(H)
histogram_stdvar(sum(rate(H[10s])))
sum_over_time(H[5s])
avg_over_time(H[5s])
last_over_time(H[5s])
count_over_time(H[5s])
H * 3 + H / 2
H - H offset 3s
-H
H / histogram_count(H)
H == H offset 2s
H </ 0.0005
H >/ 0.0005
resets(H[1m])
changes(H[10s])
timestamp(H)
rate(sum(H)[12s:2s])
max_over_time(histogram_quantile(0.99, rate(H[5s]))[10s:1s])
""".strip().splitlines()


@pytest.fixture(scope="module")
def written(directory):
    """A Prometheus, the node to which it has written with each version, and the first and last second of the data.

    It has scraped a second Prometheus, which was restarted once. So the series have stale markers and resets.
    """
    with contextlib.ExitStack() as running:
        single = running.enter_context(Server(directory / "single", config=quick()))
        cluster = running.enter_context(Cluster(directory, "aaaa", **quick(store={"shards": 8})))
        single.start()
        cluster.start()
        shards = {core["name"]: core["shards"] for core in cluster.settle()["cores"]}
        lacking_shards = next(core for core in cluster.cores if shards[core.name] < 8)
        nodes, offset = {"1.0": single, "2.0": lacking_shards}, ports.free_offset()
        scraper = running.enter_context(prometheus_3(directory, config=scraper_config(ports.API + offset, nodes)))
        # Remote write skips the samples that were scraped before it had started.
        eventually(lambda: all(node.query("up") for node in nodes.values()))
        start = int(time.time())
        for _ in range(2):
            with prometheus_3(directory / "target", offset=offset) as target:
                load_until_scraped(target, scraper)
            scraper.await_total("count(up == 0)", 2)
        end = int(time.time()) + 1
        eventually(lambda: all(node.query(f"min(timestamp(up)) > {end + 2}") for node in nodes.values()))
        yield scraper, nodes, start, end


def scraper_config(port, nodes):
    keep = {"metric_relabel_configs": [{"source_labels": ["__name__"], "regex": f"{METRIC}.*", "action": "keep"}]}
    config = scrape_config("exponential", port, scrape_native_histograms=True, **keep)
    custom = scrape_config("custom", port, convert_classic_histograms_to_nhcb=True, **keep)
    common = {"send_native_histograms": True, "queue_config": {"batch_send_deadline": "1s"}}
    return config | {
        "scrape_configs": config["scrape_configs"] + custom["scrape_configs"],
        "remote_write": [
            common | {"url": node.url("/api/v1/write"), "protobuf_message": MESSAGES[version]}
            for version, node in nodes.items()
        ],
    }


def load_until_scraped(target, scraper):
    began = time.time()

    def has_enough_scrapes():
        target.api("query_range", query="vector(time())", start=0, end=random.randrange(5000), step=1)
        target.api(random.choice(["labels", "status/flags", "status/runtimeinfo", "targets", "rules"]))
        return scraper.query(f"min(sum_over_time(up[{int(time.time() - began) + 1}s])) >= 12")

    eventually(has_enough_scrapes, every=0.05)


# Version 1.0 cannot carry custom bounds.
@pytest.mark.parametrize("version, job", [("1.0", "exponential"), ("2.0", "exponential"), ("2.0", "custom")])
def test_histograms_that_prometheus_writes_give_its_answers(written, version, job):
    scraper, nodes, start, end = written
    selector, sides = f'{METRIC}{{job="{job}"}}', (nodes[version], scraper)
    samples = eventually(
        lambda: answers.assert_equal(*(answers.raw(side, selector, start, end) for side in sides), "raw")
    )
    resets = total(scraper.query(f"resets({selector}[{end - start}s])", end))
    assert resets > 0
    points, differences = 0, []
    for query in (query.replace("H", selector) for query in QUERIES):
        for ask, times in ((answers.instant, [end - 4.5]), (answers.over_range, [start, end, 0.7])):
            try:
                points += answers.assert_equal(*(ask(side, query, *times) for side in sides), query)
            except AssertionError as difference:
                differences.append(str(difference))
    assert not differences, "\n".join(differences)
    print(f"{version}, {job}: {samples} samples, {resets:.0f} resets; {points} points of {len(QUERIES)} queries")


def meter_provider(client):
    """A provider that exports only when it is flushed, with the exponential histograms `work` and `fine`.

    Only `fine` has scales above 8. When Prometheus 3.12 reduces those, it puts some values one bucket too low.
    """
    exporter = OTLPMetricExporter(client.url("/v1/metrics", ports.OTLP_HTTP), timeout=60)
    views = [
        View(instrument_name=name, aggregation=ExponentialBucketHistogramAggregation(max_scale=scale))
        for name, scale in (("work", 8), ("fine", 20))
    ]
    reader = PeriodicExportingMetricReader(exporter, export_interval_millis=3_600_000)
    return MeterProvider([reader], Resource({"service.name": "resize"}), views=views)


def test_exponential_histograms_and_exemplars_of_the_sdk_equal_those_in_prometheus(tmp_path, seed):
    peer = prometheus_3(tmp_path, "--web.enable-otlp-receiver", "--enable-feature=exemplar-storage")
    with Server(tmp_path, config=quick()) as server, peer as peer:
        server.start()
        start, draw, tracer = int(time.time()) - 1, random.Random(seed), TracerProvider().get_tracer("test")
        with metrics_collector(tmp_path, [server.url(port=ports.OTLP_HTTP), peer.url("/api/v1/otlp")]) as fan_out:
            provider = meter_provider(fan_out)
            meter = provider.get_meter("test")
            work, images = meter.create_histogram("work", "s"), meter.create_counter("images")
            fine, close_values = meter.create_histogram("fine"), [draw.lognormvariate(-2, 0.01) for _ in range(30)]
            for value in close_values:
                fine.record(value)
            # The values spread more and more, so the scale falls from export to export.
            for spread in (0.001, 0.01, 0.1, 1, 3, 10):
                for index in range(12):
                    with tracer.start_as_current_span("resize"):
                        work.record(draw.lognormvariate(-2, spread) if index else 0, {"format": f"f{index % 3}"})
                        images.add(1)
                    time.sleep(0.002)  # Each exemplar gets a millisecond of its own.
                provider.force_flush()
            provider.shutdown()
            for side in (server, peer):
                side.await_total("histogram_count(work_seconds)", 72)
        end = int(time.time()) + 1
        theirs = answers.raw(peer, "work_seconds", start, end)

        def are_equal():
            return answers.assert_equal(answers.raw(server, "work_seconds", start, end), theirs, "histograms")

        histograms = eventually(are_equal, seconds=30)
        assert list(answers.instant(server, "fine").values()) == [pytest.approx(answers.histogram_of(close_values, 8))]
        exemplars = [
            answers.assert_equal(*(answers.exemplars(side, name, start, end) for side in (server, peer)), name)
            for name in ("work_seconds", "images_total")
        ]
        print(f"{histograms} histograms, their {exemplars[0]} exemplars and the {exemplars[1]} of a counter are equal")


def run_function(client, seed):
    """Records durations in a process without an instance id, and returns them. Their spread decides the scale."""
    os.environ["OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE"] = "delta"
    provider, draw = meter_provider(client), random.Random(seed)
    work, spread = provider.get_meter("test").create_histogram("work", "s"), draw.choice([0.05, 0.3, 1])
    durations = [draw.lognormvariate(-2, spread) for _ in range(600)]
    for index, duration in enumerate(durations):
        work.record(duration)
        if index % 250 == 0:
            provider.force_flush()
    provider.shutdown()
    return durations


def test_delta_exponential_histograms_of_short_processes_add_up(tmp_path, seed):
    with Server(tmp_path, config=quick()) as server:
        server.start()
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload([__name__])
        with context.Pool(4, maxtasksperchild=1) as pool:
            tasks = [(Client(server.offset), seed + index) for index in range(20)]
            durations = [one for of_process in pool.starmap(run_function, tasks, chunksize=1) for one in of_process]
        assert len(server.await_total("histogram_count(work_seconds)", len(durations))) == 1
        server.await_total("histogram_sum(work_seconds)", pytest.approx(sum(durations), rel=1e-9))
        [histogram] = answers.instant(server, "work_seconds").values()
        assert sum(count for part, count in histogram.items() if part not in ("count", "sum")) == len(durations)
        exact = statistics.quantiles(durations, n=100)
        errors = [
            abs(total(server.query(f"histogram_quantile({percent / 100}, work_seconds)")) / exact[percent - 1] - 1)
            for percent in (50, 90, 99)
        ]
        print(f"{len(durations)} values of 20 processes count; p50, p90 and p99 are off by at most {max(errors):.2%}")
        assert max(errors) < 0.05
