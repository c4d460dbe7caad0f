"""Jaeger and VictoriaLogs, as servers that an edge forwards to. Both are built from their Go modules."""

import contextlib
import json
import os
import urllib.parse
from pathlib import Path

from testing.harness import ports, processes, tools, write_file
from testing.harness.client import Client
from testing.harness.waiting import eventually


def jaeger_binary():
    return tools.go_program("jaeger", "github.com/jaegertracing/jaeger", "1.75.0", "cmd/jaeger")


def hotrod_binary():
    module = "github.com/jaegertracing/jaeger"
    return os.environ.get("HOTROD_BIN") or tools.go_program("hotrod", module, "1.75.0", "examples/hotrod")


def victoria_logs_binary():
    return tools.go_program("victoria-logs", "github.com/VictoriaMetrics/VictoriaLogs", "1.52.2", "app/victoria-logs")


@contextlib.contextmanager
def jaeger(directory, prometheus=None):
    """Yields a client with a node's ports for OTLP over gRPC and for the API. `prometheus` is for the Monitor tab."""
    client = Client(ports.free_offset())

    def endpoint(port):
        return {"endpoint": f"127.0.0.1:{client.port(port)}"}

    query = {"storage": {"traces": "memory"}, "http": endpoint(ports.API), "grpc": endpoint(ports.ADMIN)}
    config = {
        "receivers": {"otlp": {"protocols": {"grpc": endpoint(ports.OTLP_GRPC)}}},
        "exporters": {"jaeger_storage_exporter": {"trace_storage": "memory"}},
        "extensions": {
            "jaeger_storage": {"backends": {"memory": {"memory": {"max_traces": 100_000}}}},
            "jaeger_query": query,
        },
        "service": {
            "extensions": ["jaeger_storage", "jaeger_query"],
            "pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["jaeger_storage_exporter"]}},
            "telemetry": {"metrics": {"level": "none"}},
        },
    }
    if prometheus:
        config["extensions"]["jaeger_storage"]["metric_backends"] = {"tributary": {"prometheus": prometheus}}
        query["storage"]["metrics"] = "tributary"
    command = [jaeger_binary(), "--config", write_file(directory, "jaeger.yaml", config)]
    # Jaeger would send traces of its own to the default port.
    with processes.background(
        command, Path(directory, "jaeger.log"), env=os.environ | {"OTEL_TRACES_SAMPLER": "always_off"}
    ):
        eventually(lambda: client.is_up("/api/services"))
        yield client


def spans_in_jaeger(client, service):
    traces = client.request(ports.API, "GET", f"/api/traces?service={service}&limit=100000").json()["data"]
    return [span for trace in traces or [] for span in trace["spans"]]


@contextlib.contextmanager
def victoria_logs(directory):
    """Yields a client whose port for the API also takes OTLP."""
    client = Client(ports.free_offset())
    flags = f"-storageDataPath={Path(directory, 'logs')}", f"-httpListenAddr=127.0.0.1:{client.port(ports.API)}"
    with processes.background([victoria_logs_binary(), *flags], Path(directory, "victoria-logs.log")):
        eventually(lambda: client.is_up("/health"))
        yield client


def logs_in_victoria(client, query):
    reply = client.request(ports.API, "GET", f"/select/logsql/query?query={urllib.parse.quote(query)}")
    return [json.loads(line) for line in reply.body.splitlines()]
