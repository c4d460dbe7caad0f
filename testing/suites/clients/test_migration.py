"""docs/guides/migrate.md with a real Collector and a real Prometheus."""

import collections
import contextlib
import copy
import json
import threading
import time

import pytest

from testing.harness import otlp, ports, write_file
from testing.harness.client import Client
from testing.harness.peers import collector, stores
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus")

CALLS = "traces_span_metrics_calls_total"
BUCKETS = "traces_span_metrics_duration_milliseconds_bucket"
REQUESTS = f'sum by (job) (rate({CALLS}{{span_kind="SPAN_KIND_SERVER"}}[5m]))'
REQUESTS_PER_SECOND = 20
RESOURCE = {"service.namespace": "shop", "service.instance.id": "cart-1"}


def chain(client, processors=None, **connector):
    """The configuration of a Collector whose span metrics are scraped."""

    def endpoint(port):
        return {"endpoint": f"127.0.0.1:{client.port(port)}"}

    traces = {"receivers": ["otlp"], "processors": list(processors or {}), "exporters": ["span_metrics"]}
    metrics = {"receivers": ["span_metrics"], "exporters": ["prometheus"]}
    return {
        "receivers": {"otlp": {"protocols": {"http": endpoint(ports.OTLP_HTTP)}}},
        "processors": processors or {},
        "connectors": {"span_metrics": connector},
        "exporters": {"prometheus": endpoint(ports.SPAN_METRICS)},
        "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {"traces": traces, "metrics": metrics}},
    }


def convert(node, config):
    """Step 1 of the guide. Returns what the conversion has printed."""
    printed = node.ctl_text("migrate", "collector", write_file(node.directory, "otelcol.yaml", config), "--out=new")
    node.ctl("tenant", "apply", "new/tenant.yaml")
    return printed


def test_a_converted_configuration_gives_the_label_sets_and_counts_of_the_collector(tmp_path):
    statements = [
        r'replace_pattern(span.name, "\\?.*", "")',
        'replace_match(span.name, "GET /products/*", "GET /products/{id}")',
    ]
    conditions = ['kind == SPAN_KIND_INTERNAL and attributes["http.route"] == nil', 'IsMatch(name, "health")']
    processors = {"transform": {"trace_statements": statements}, "filter": {"traces": {"span": conditions}}}
    dimensions = [{"name": "tier", "default": "free"}, {"glob": "http.*"}, {"glob": "db.**"}]
    old = Client(ports.free_offset())
    config = chain(old, processors, dimensions=dimensions, metrics_flush_interval="1s")
    names = "GET /products/AB?c=1", "GET /products/7/reviews", "GET /cart?x", "GET /healthz"
    attributes = {}, {"tier": "gold", "http.route": "/"}, {"http.request.method": "GET", "db.operation.name": "get"}

    def counted(series):
        """Only the Collector names the instance and itself, and only Tributary has the namespace apart from `job`."""
        own = "instance", "collector_instance_id", "otel_", "service_namespace"
        counts = collections.Counter()
        for labels, count in series:
            kept = (label for label in dict(labels).items() if label[1] and not label[0].startswith(own))
            counts[frozenset(kept)] += count
        return counts

    with Server(tmp_path / "node", config=quick()) as node, collector.running(tmp_path, old, config):
        node.start()
        assert "may differ" not in convert(node, config)
        for own in attributes:
            kinds = [(name, kind, status) for name in names for kind in (1, 2, 3) for status in (0, 2)]
            spans = [
                span for name, kind, status in kinds for span in otlp.spans(2, "cart", name, kind=kind, status=status)
            ]
            for receiver in (old, node):
                assert otlp.post(receiver, otlp.as_json(spans, own, RESOURCE)).status == 200

        def are_equal():
            expected = counted(series for series in collector.scrape(old) if series[0]["__name__"] == CALLS)
            assert sum(expected.values()) == 84
            assert counted(node.query(CALLS).items()) == expected
            return True

        eventually(are_equal, seconds=30)


@contextlib.contextmanager
def steady_traffic(client):
    """Each request makes a call to a cache that fails, which is no failure of the service."""
    stop = threading.Event()

    def send():
        began = int(time.time())
        for second in range(began, began + 3600):
            if stop.wait(second + 1 - time.time()):
                return
            ends = [second * 10**9 + number * 10**9 // REQUESTS_PER_SECOND for number in range(REQUESTS_PER_SECOND)]
            spans = [otlp.Span("cart", "GET /cart", end, 250_000_000) for end in ends]
            spans += [otlp.Span("cart", "GET cache", end, kind=3, status=2, parent_id=1) for end in ends]
            otlp.post_until_acknowledged(client, otlp.as_protobuf(spans))

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.long(minutes=23)
@pytest.mark.timeout(1800)
def test_the_guide_leads_through_the_overlap_without_an_alert_or_a_step(tmp_path):
    """All intervals are the defaults, but for Prometheus's scrapes, which are every 15 s as in its example."""
    old = Client(ports.free_offset())
    config = chain(old, {"batch": {}})
    target = {"targets": [f"127.0.0.1:{old.port(ports.SPAN_METRICS)}"]}
    scrapes = {"job_name": "spans", "scrape_interval": "15s", "honor_labels": True, "static_configs": [target]}
    alert = {"alert": "RateIsOff", "expr": f"abs({REQUESTS} / {REQUESTS_PER_SECOND} - 1) > 0.2 or absent({REQUESTS})"}
    rules = write_file(tmp_path, "rules.yaml", {"groups": [{"name": "team", "interval": "15s", "rules": [alert]}]})
    p95 = f'histogram_quantile(0.95, sum by (le) (rate({BUCKETS}{{service_name="$service"}}[$__rate_interval])))'
    queries = REQUESTS, p95, f"rate({CALLS}[5m])", 'up{job="spans"}'
    panels = [{"title": "Panel", "targets": [{"expr": query}]} for query in queries]
    dashboard = write_file(tmp_path, "dashboard.json", json.dumps({"panels": panels}))

    with Server(tmp_path / "node") as node:
        node.start()
        url = f"--url={node.url()}"
        convert(node, config)
        settings = {"scrape_configs": [scrapes], "remote_write": [{"url": node.url("/api/v1/write")}]}
        with stores.prometheus_3(tmp_path, config=settings) as prometheus, steady_traffic(old):
            with collector.running(tmp_path, old, config):
                # A Collector's first flush has zeros, and its second one the spans of two minutes. No range that is
                # checked below may include that.
                time.sleep(9 * 60)
                node.ctl_text("import", prometheus.url(), "--from=1h", url)
                node.ctl("rule", "apply", rules)
            switched = int(time.time())
            both = copy.deepcopy(config)
            exporter = {"endpoint": f"127.0.0.1:{node.port(ports.OTLP_GRPC)}", "tls": {"insecure": True}}
            both["exporters"]["otlp_grpc/tributary"] = exporter
            both["service"]["pipelines"]["traces"]["exporters"].append("otlp_grpc/tributary")
            with collector.running(tmp_path, old, both):
                time.sleep(12 * 60)

            only_spans = copy.deepcopy(both)
            del only_spans["connectors"], only_spans["service"]["pipelines"]["metrics"]
            only_spans["service"]["pipelines"]["traces"]["exporters"].remove("span_metrics")
            with collector.running(tmp_path, old, only_spans):
                period = "--from=3m", "--to=1m", "--var=service=cart"
                compared = node.ctl("migrate", "compare", prometheus.url(), dashboard, *period, url)
                time.sleep(60)
                ended = int(time.time())
            before = REQUESTS, switched - 60, switched - 20, 5
            [[shown], [expected]] = (server.query_range(*before).values() for server in (node, prometheus))
            assert dict(shown) == pytest.approx(dict(expected))

        print(*compared, sep="\n")
        assert [result["result"] in ("equal", "explained") for result in compared] == [True] * len(panels)
        assert "finer buckets" in compared[1]["reason"]
        [rates] = node.query_range(REQUESTS, switched + 5, ended - 20, 5).values()
        worst = max(abs(rate / REQUESTS_PER_SECOND - 1) for _, rate in rates)
        print(f"In {len(rates)} steps across the cutover, the request rate is off by at most {worst:.1%}.")
        assert worst < 0.05, rates
        assert not node.query('count_over_time(ALERTS{alertname=~"RateIsOff|ErrorBudgetBurn|Service.*"}[30m])')
