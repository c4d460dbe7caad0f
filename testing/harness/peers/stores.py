"""VictoriaMetrics and Prometheus 3 as stores that accept remote write. Both are built from their Go modules."""

import contextlib
import os
from pathlib import Path

from testing.harness import ports, processes, tools
from testing.harness.client import Client
from testing.harness.prometheus import prometheus
from testing.harness.waiting import eventually

VICTORIA_METRICS = "github.com/VictoriaMetrics/VictoriaMetrics", "1.150.0"
PROMETHEUS = "github.com/prometheus/prometheus", "0.312.0"  # The module's version of Prometheus 3.12.


def victoria_binary():
    named = os.environ.get("VICTORIA_METRICS_BIN")
    return named or tools.go_program("victoria-metrics", *VICTORIA_METRICS, "app/victoria-metrics")


def prometheus_3_binary():
    """Debian's Prometheus is version 2, in which a range also includes the sample at its start."""
    return os.environ.get("PROMETHEUS_BIN") or tools.go_program("prometheus", *PROMETHEUS, "cmd/prometheus")


def prometheus_3(directory, *more, config=None, offset=None):
    flags = "--web.enable-remote-write-receiver", "--storage.tsdb.retention.time=100y", "--query.max-samples=2000000000"
    flags += *more, "--query.timeout=10m"
    return prometheus(directory, config or {}, *flags, binary=prometheus_3_binary(), offset=offset)


@contextlib.contextmanager
def victoria_metrics(directory, *more, offset=None):
    """Runs a VictoriaMetrics, and yields a client of its API with the attribute `process`."""
    home, client = Path(directory, "victoria-metrics"), Client(offset or ports.free_offset())
    command = [
        victoria_binary(),
        f"-storageDataPath={home / 'data'}",
        f"-httpListenAddr=127.0.0.1:{client.port(ports.API)}",
        *"-retentionPeriod=100y -search.maxQueryDuration=10m -search.latencyOffset=0s -loggerLevel=WARN".split(),
        *more,
    ]
    with processes.background(command, home / "server.log") as client.process:
        eventually(lambda: client.is_up("/health") or client.process.poll() is not None)
        assert client.process.poll() is None, f"VictoriaMetrics has ended: see {home}/server.log"
        yield client


def flush(victoria):
    """Makes the latest samples in a VictoriaMetrics visible to queries."""
    victoria.request(ports.API, "GET", "/internal/force_flush")
