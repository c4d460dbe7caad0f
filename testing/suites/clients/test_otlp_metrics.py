"""The metrics of real SDKs and of a Collector, in Tributary and in Prometheus 3."""

import collections
import multiprocessing
import os
import random
import time

import pytest
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.resources import Resource

from testing.harness import ports
from testing.harness.client import by_label, total
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import metrics_collector
from testing.harness.peers.instrumented import run_applications
from testing.harness.peers.stores import prometheus_3
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus")

RECEIVER = "/api/v1/otlp"
SCRAPERS = "cpu", "disk", "filesystem", "load", "memory", "network", "paging", "processes"


def url(client):
    return client.url(port=ports.OTLP_HTTP)


@pytest.fixture
def peer(tmp_path):
    with prometheus_3(tmp_path, "--web.enable-otlp-receiver") as client:
        yield client


def test_names_labels_and_values_equal_those_of_prometheus(tmp_path, peer):
    hosts = {"hostmetrics": {"collection_interval": "2s", "scrapers": dict.fromkeys(SCRAPERS)}}
    with Cluster(tmp_path, "a", **quick()) as cluster:
        edge = cluster.add_edge("eu")
        cluster.start()
        with metrics_collector(tmp_path, [url(edge), peer.url(RECEIVER)], hosts) as fan_out:
            run_applications(tmp_path, url(fan_out))
        end = int(time.time()) + 1
        theirs = peer.raw_samples('{__name__=~".+"}', end - 3600, end)

        def are_equal():
            found = cluster.cores[0].raw_samples('{region="eu", job!~"tributary.*"}', end - 3600, end)
            ours = {tuple(pair for pair in labels if pair[0] != "region"): points for labels, points in found.items()}
            assert sorted(ours.keys() ^ theirs.keys()) == []
            for labels, points in theirs.items():
                assert ours[labels] == points, labels
            return True

        eventually(are_equal, seconds=30, every=1)
        jobs = collections.Counter(dict(labels).get("job", "host") for labels in theirs)
        print(f"{sum(map(len, theirs.values()))} samples are equal, in these numbers of series: {dict(jobs)}")
        assert jobs.keys() == {"host", "python", "java"}


def run_function(endpoints):
    """Does some work in a process without an instance id, and returns the durations that it has recorded."""
    os.environ["OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE"] = "delta"
    exporters = [OTLPMetricExporter(f"{endpoint}/v1/metrics", timeout=60) for endpoint in endpoints]
    provider = MeterProvider(list(map(PeriodicExportingMetricReader, exporters)), Resource({"service.name": "resize"}))
    meter, durations = provider.get_meter("test"), [random.expovariate(0.01) for _ in range(random.randint(1, 20))]
    images, histogram = meter.create_counter("images"), meter.create_histogram("work", "ms")
    for duration in durations:
        time.sleep(duration / 1000)
        images.add(1)
        histogram.record(duration)
    provider.shutdown()
    return durations


def test_the_deltas_of_short_processes_add_up_while_edges_are_killed(tmp_path, peer):
    converter = metrics_collector(tmp_path, [peer.url(RECEIVER)], processors={"deltatocumulative": {}})
    with Cluster(tmp_path, "a", **quick()) as cluster, converter as converter:
        edges, kills = [cluster.add_edge(name) for name in ("eu", "us")], 0
        cluster.start()
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload([__name__])
        with context.Pool(10, maxtasksperchild=1) as pool:
            running = pool.map_async(run_function, [(url(converter), url(edge)) for edge in edges * 100], chunksize=1)
            while not running.ready():
                running.wait(3)
                edges[(kills := kills + 1) % 2].kill()
                cluster.start(edges[kills % 2])
        core, durations = cluster.cores[0], [duration for of_one in running.get() for duration in of_one]
        core.await_total("images_total", len(durations))
        core.await_total("work_milliseconds_sum", pytest.approx(sum(durations), abs=1e-6))
        buckets = by_label(core.query("sum by (le) (work_milliseconds_bucket)"), "le")
        assert len(buckets) == 16 and buckets == {le: sum(one <= float(le) for one in durations) for le in buckets}
        theirs = total(peer.query("images_total"))
        print(f"All {len(durations)} increments count after {kills} kills. Behind the Collector, {theirs:.0f} do")
