"""Dashboard queries give the same results in Tributary as in a Prometheus with the Collector's span metrics.

The spans of each region go to a Collector, which counts them with `span_metrics` and passes them on to an edge with
`span_metric_names: otel`. The spans ended in the past, and are sent one window at a time. After each window the test
reads the Collectors' metrics and writes them to Prometheus with the time of the window's end. So Prometheus has what
ideal scrapes would have found. With `query.prometheus_semantics`, the results must be equal except for rounding.
"""

import contextlib
import random
from pathlib import Path

import pytest

from testing.harness import ports, remote_write, traffic
from testing.harness.client import labels
from testing.harness.cluster import Cluster
from testing.harness.peers import stores
from testing.harness.peers.collector import collector, scrape
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus")

LINES = Path(__file__).with_name("queries.promql").read_text().splitlines()
QUERIES = [line for line in LINES if line and not line.startswith("#")]
DIMENSIONS = ["http.method", "http.route", "http.status_code"]
CALLS = "traces_span_metrics_calls_total"
WINDOW_SECONDS = 30  # Longer than the default, so that there are fewer windows to send.
# Labels that describe the Collector instead of the spans.
IGNORED = ("instance", "job", "collector_instance_id", "otel_scope_")
# For each service: the span name, the span kind, the spans per window, and the attributes.
OPERATIONS = {
    "web": [(f"GET /{route}", 2, 20, [("http.method", "GET"), ("http.route", f"/{route}")]) for route in ("a", "b")],
    "frontend": [("render", 2, 29, []), ("call cart", 3, 22, [])],
    "cart": [("add", 2, 14, [])],
    "checkout": [("order", 2, 6, [])],
    "payment": [("charge", 5, 2, [])],
}


@pytest.fixture(scope="module")
def sides(directory, scale):
    """Tributary, Prometheus, and the first and last second of their data."""
    config = {
        "span_metric_names": "otel",
        "edge": {"dimensions": DIMENSIONS, "window": f"{WINDOW_SECONDS}s"},
        "query": {"prometheus_semantics": True},
        "store": {"shards": 2},
    }
    with Cluster(directory, "a", **config) as cluster, contextlib.ExitStack() as running:
        prometheus, senders = running.enter_context(stores.prometheus_3(directory)), {}
        for region in ("eu", "us"):
            edge = cluster.add_edge(region)
            edge.config["span_metric_names"] = "otel"
            exporters = {"otlphttp": {"endpoint": f"http://127.0.0.1:{edge.port(ports.OTLP_HTTP)}"}}
            counting = collector(directory, exporters, dimensions=DIMENSIONS, flush_interval="100ms")
            senders[region] = traffic.Sender(running.enter_context(counting))
        cluster.start()
        end = traffic.last_complete_minute()
        start, draw, known = end - 35 * MINUTE * scale, random.Random(1), set()
        for window_end in range(start + WINDOW_SECONDS, end + 1, WINDOW_SECONDS):
            for sender in senders.values():
                send_window(sender, draw, window_end - 1)
            for region, sender in senders.items():
                copy_metrics(sender, region, prometheus, window_end, known)
        cluster.cores[0].await_total(f"sum({CALLS})", sum(sender.sent for sender in senders.values()), end)
        yield cluster.cores[0], prometheus, start, end


def send_window(sender, draw, second):
    for service, operations in OPERATIONS.items():
        templates, means = [], []
        for name, kind, spans, attributes in operations:
            for code, share in (("200", 0.9), ("404", 0.04), ("500", 0.06)):
                own = [*attributes, ("http.status_code", code)] if attributes else []
                for _ in range(3):
                    duration_ns = int(draw.lognormvariate(10, 1.2)) * 1000
                    templates.append(traffic.template(name, duration_ns, code == "500", own, kind))
                    means.append(spans * share / 3)
        sender.add(traffic.resource(service), templates, traffic.Mix(means).draw(draw), second)
    sender.flush()


def copy_metrics(sender, region, prometheus, second, known):
    def all_counted():
        found = scrape(sender.server)
        names = CALLS, "traces_span_metrics_duration_milliseconds_count"
        return sum(value for metric, value in found if metric["__name__"] in names) == 2 * sender.sent and found

    message = b""
    for metric, value in eventually(all_counted, every=0.05):
        metric = {name: text for name, text in metric.items() if text and not name.startswith(IGNORED)}
        metric = normalised(metric | {"region": region})
        # In Tributary a series begins with a zero, one window before its first span.
        zero = [] if labels(metric) in known else [(1000 * (second - WINDOW_SECONDS), 0)]
        known.add(labels(metric))
        message += remote_write.series(metric, [*zero, (1000 * second, value)])
    assert remote_write.post(prometheus, message).status == 204


def normalised(metric):
    """A scrape of Prometheus 3 stores the bound 100 as 100.0."""
    return metric | ({"le": str(float(metric["le"]))} if metric.get("le", "+Inf") != "+Inf" else {})


@pytest.mark.parametrize("query", QUERIES, ids=range(1, len(QUERIES) + 1))
def test_query_has_the_same_result(sides, query):
    """The steps lie between the ends of windows, from five minutes after the first one."""
    *clients, start, end = sides
    ours, theirs = (
        {(labels(normalised(dict(series))), at): value for series, points in answer.items() for at, value in points}
        for answer in (client.query_range(query, start + 305, end, MINUTE) for client in clients)
    )
    assert theirs, "the traffic does not produce a result for this query"
    assert ours == pytest.approx(theirs, rel=1e-9, abs=1e-9, nan_ok=True), query
