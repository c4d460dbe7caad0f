"""A real application, Jaeger's HotROD, gets a new version with a slow database."""

import concurrent.futures
import os
import time

import pytest

from testing.harness import ports, processes, tools
from testing.harness.client import LATENCY, Client
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

CUSTOMERS = (123, 392, 731, 567)
SLOW_QUERY_SECONDS = 3


@pytest.fixture
def hotrod():
    module = "github.com/jaegertracing/jaeger"
    return os.environ.get("HOTROD_BIN") or tools.go_program("hotrod", module, "1.75.0", "examples/hotrod")


def test_the_new_version_is_the_first_cause_and_has_a_slow_exemplar(tmp_path, hotrod, scale):
    with Server(tmp_path, config=quick(edge={"dimensions": ["service.version"]})) as server:
        server.start()
        first = time.time() // 10 * 10
        order_cars(server, hotrod, 1, 0.02, 100 * scale)
        start = (time.time() // 10 + 1) * 10
        time.sleep(start - time.time())
        order_cars(server, hotrod, 2, SLOW_QUERY_SECONDS, 100 * scale)
        seconds = int(max(start - first, (time.time() // 10 + 1) * 10 - start))
        period = {"start": start, "end": start + seconds}
        time.sleep(max(0, period["end"] - time.time()))

        def causes():
            return server.api("causes", service="mysql", offset=f"{seconds}s", **period)["data"]["causes"]

        cause = eventually(causes)[0]
        assert (cause["kind"], cause["labels"]) == ("slow", {"service_version": "2"}), cause["text"]
        found = server.api("query_exemplars", query=f'{LATENCY}{{service_name="mysql",service_version="2"}}', **period)
        slowest_ms = max(float(exemplar["value"]) for series in found["data"] for exemplar in series["exemplars"])
        assert slowest_ms > 1000 * SLOW_QUERY_SECONDS / 2


def order_cars(server, hotrod, version, query_seconds, orders):
    """Runs one version of HotROD until it has served these orders and exported their spans."""
    frontend = Client(ports.free_offset())
    command = [hotrod, "all", f"--fix-db-query-delay={query_seconds}s", "--fix-disable-db-conn-mutex"]
    command += [f"--{name}-service-port={ports.free_port()}" for name in ("customer", "driver", "route")]
    command += [f"--frontend-service-port={frontend.port(ports.API)}"]
    environment = os.environ | {
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{server.port(ports.OTLP_HTTP)}",
        "OTEL_RESOURCE_ATTRIBUTES": f"service.version={version}",
        "OTEL_BSP_SCHEDULE_DELAY": "200",
    }

    def order(number):
        path = f"/dispatch?customer={CUSTOMERS[number % len(CUSTOMERS)]}"
        eventually(lambda: frontend.is_up(path))

    with processes.background(command, server.directory / "hotrod.log", env=environment):
        with concurrent.futures.ThreadPoolExecutor(25) as pool:
            list(pool.map(order, range(orders)))
        queries = f'sum({LATENCY}{{service_name="mysql",service_version="{version}",le="+Inf"}}) >= {orders}'
        eventually(lambda: server.query(queries))
