"""A real OpenTelemetry Collector, with the components of otelcol-builder.yaml."""

import contextlib
import os
import re
from pathlib import Path

from testing.harness import oracle, ports, processes, tools, write_file
from testing.harness.client import Client
from testing.harness.waiting import eventually

VERSION = "0.159.0"
RECIPE = Path(__file__).with_name("otelcol-builder.yaml")
# Equal policies for tail sampling, for a tenant and for a Collector.
POLICIES = [{"errors": True, "keep": "100%"}, {"keep": "10%"}]
TAIL_SAMPLING = {
    "decision_wait": "5m",
    "num_traces": 3_000_000,
    "policies": [
        {"name": "errors", "type": "status_code", "status_code": {"status_codes": ["ERROR"]}},
        {"name": "others", "type": "probabilistic", "probabilistic": {"sampling_percentage": 10}},
    ],
}


def collector_binary():
    def install(home):
        tools.require_toolchains("go")
        environment = os.environ | {"GOBIN": str(home), "CGO_ENABLED": "0"}
        tools.run(["go", "install", f"go.opentelemetry.io/collector/cmd/builder@v{VERSION}"], env=environment)
        tools.run([home / "builder", "--config", RECIPE], cwd=home, env=environment)

    name = f"otelcol-{tools.digest(RECIPE.read_text())}"
    return os.environ.get("OTELCOL_BIN") or tools.installed(name, install) / "out/otelcol-peer"


@contextlib.contextmanager
def collector(
    directory,
    exporters,
    extensions=None,
    dimensions=None,
    flush_interval="15s",
    batches=False,
    sampler=None,
    actions=None,
    tail_sampling=None,
    exponential_to=None,
    environment=None,
):
    """Runs a Collector that passes spans to these exporters, and yields a client with the attribute `process`.

    It has a node's ports for OTLP and self-metrics. If `dimensions` is a list, it also counts the spans with the
    `span_metrics` connector and Tributary's default buckets, and serves the result on the port SPAN_METRICS.
    `sampler` is the configuration of a `probabilistic_sampler` that all spans pass first, and `actions` are those of an
    `attributes` processor. `tail_sampling` is the configuration of that processor, which spans pass
    after they were counted. With `exponential_to`, the connector makes exponential histograms, and sends all metrics to
    that OTLP endpoint. `environment` has additional variables for its process.
    """
    client = Client(ports.free_offset())

    def endpoint(port):
        return {"endpoint": f"127.0.0.1:{client.port(port)}"}

    protocols = {"grpc": endpoint(ports.OTLP_GRPC) | {"max_recv_msg_size_mib": 32}, "http": endpoint(ports.OTLP_HTTP)}
    limiter = {"check_interval": "1s", "limit_mib": 18_000 if tail_sampling else 4096}
    processors = {"memory_limiter": limiter, "batch": {}} if batches else {}
    processors = ({"probabilistic_sampler": sampler} if sampler else {}) | processors
    processors |= {"attributes": {"actions": actions}} if actions else {}
    pipelines = {"traces": {"receivers": ["otlp"], "processors": list(processors), "exporters": list(exporters)}}
    reader = {"pull": {"exporter": {"prometheus": {"host": "127.0.0.1", "port": client.port(ports.SELF_METRICS)}}}}
    config = {
        "receivers": {"otlp": {"protocols": protocols}},
        "processors": processors,
        "exporters": dict(exporters),
        "extensions": extensions or {},
        "service": {
            "extensions": list(extensions or {}),
            "telemetry": {"metrics": {"readers": [reader]} if exporters else {"level": "none"}},
            "pipelines": pipelines,
        },
    }
    if dimensions is not None:
        connector = {
            "histogram": {"explicit": {"buckets": [f"{ms}ms" for ms in oracle.BOUNDS_MS]}},
            "dimensions": [{"name": name} for name in dimensions],
            "metrics_flush_interval": flush_interval,
        }
        config["connectors"] = {"span_metrics": connector}
        config["exporters"]["prometheus"] = endpoint(ports.SPAN_METRICS)
        pipelines["traces"]["exporters"].append("span_metrics")
        pipelines["metrics"] = {"receivers": ["span_metrics"], "exporters": ["prometheus"]}
        if exponential_to:
            connector["histogram"] = {"exponential": {"max_size": 160}}
            config["exporters"]["otlphttp/metrics"] = {"endpoint": exponential_to}
            pipelines["metrics"]["exporters"] = ["otlphttp/metrics"]
    if tail_sampling:
        config["processors"]["tail_sampling"] = tail_sampling
        if dimensions is not None:
            pipelines["traces/counted"] = pipelines["traces"] | {"exporters": ["span_metrics"]}
        order = sorted(config["processors"], key=lambda name: name == "batch")
        pipelines["traces"] |= {"processors": order, "exporters": list(exporters)}
    with running(directory, client, config, environment):
        yield client


def metrics_collector(directory, endpoints, receivers=None, processors=None):
    """A Collector that passes the metrics from its port for OTLP over HTTP, and from `receivers`, to these URLs."""
    client = Client(ports.free_offset())
    otlp = {"protocols": {"http": {"endpoint": f"127.0.0.1:{client.port(ports.OTLP_HTTP)}"}}}
    exporters = {
        f"otlphttp/{at}": {"endpoint": url, "sending_queue": {"num_consumers": 1}} for at, url in enumerate(endpoints)
    }
    parts = {"receivers": {"otlp": otlp} | (receivers or {}), "processors": processors or {}, "exporters": exporters}
    pipelines = {"metrics": {kind: list(names) for kind, names in parts.items()}}
    return running(
        directory, client, parts | {"service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": pipelines}}
    )


@contextlib.contextmanager
def running(directory, client, config, environment=None):
    home = Path(directory, f"collector-{client.offset}")
    command, log = [collector_binary(), "--config", write_file(home, "config.yaml", config)], home / "server.log"
    with processes.background(command, log, env=os.environ | (environment or {})) as client.process:
        eventually(lambda: "Everything is ready" in log.read_text() or client.process.poll() is not None)
        assert client.process.poll() is None, f"the Collector has ended: {log.read_text()[-1000:]}"
        yield client


def scrape(client):
    """The span metrics of a Collector, as a list of (labels, value). The labels include `__name__`."""
    page = client.request(ports.SPAN_METRICS, "GET", "/metrics").body.decode()
    return [
        ({"__name__": name, **dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels))}, float(value))
        for name, labels, value in re.findall(r"^(traces_span_metrics_\w+)\{(.*)\} (\S+)", page, re.M)
    ]
