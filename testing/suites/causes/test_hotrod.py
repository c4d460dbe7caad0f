"""A real application, Jaeger's HotROD, gets a new version with a slow database for half of its traffic."""

import concurrent.futures
import contextlib
import os
import time

import pytest

from testing.harness import ports, processes
from testing.harness.client import CALLS, LATENCY, Client
from testing.harness.peers.backends import hotrod_binary
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("hotrod")

SLOW_QUERY_SECONDS = 3
# A change of latency is reported only if it lasts for 30 seconds.
PHASE_SECONDS = 50


@pytest.fixture
def hotrod():
    return hotrod_binary()


def test_the_new_version_is_the_first_cause_and_has_a_slow_exemplar(tmp_path, hotrod):
    with (
        Server(tmp_path, config=quick(edge={"dimensions": ["service.version"]})) as server,
        running(hotrod, server, version=1, query_seconds=0.02) as old,
        running(hotrod, server, version=2, query_seconds=SLOW_QUERY_SECONDS) as new,
    ):
        server.start()
        began = int(time.time()) // 10 * 10
        start, first_orders = order_cars([old])
        end, more_orders = order_cars([old, new])
        seconds = max(start - began, end - start)
        period = {"start": start, "end": start + seconds}
        time.sleep(max(0, period["end"] - time.time()))
        has_all = f'sum({CALLS}{{service_name="mysql"}}) >= {first_orders + more_orders}'
        eventually(lambda: server.query(has_all, period["end"]))

        causes = server.api("causes", service="customer", offset=f"{seconds}s", **period)["data"]["causes"]
        assert [(one["kind"], one["labels"]) for one in causes[:1]] == [("slow", {"service_version": "2"})], causes
        calls = {(call["caller"], call["callee"]) for call in server.api("services", **period)["data"]["calls"]}
        assert {("frontend", callee) for callee in ("customer", "driver", "route")} <= calls
        found = server.api("query_exemplars", query=f'{LATENCY}{{service_name="mysql",service_version="2"}}', **period)
        slowest_ms = max(float(exemplar["value"]) for series in found["data"] for exemplar in series["exemplars"])
        assert slowest_ms > 1000 * SLOW_QUERY_SECONDS / 2
        assert server.ctl("template", "list") == []


def order_cars(frontends):
    """Orders cars for a while, from each frontend in turn. Returns the next multiple of 10 seconds once it has come,
    and the number of orders."""
    until, orders = time.time() + PHASE_SECONDS, 0
    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        while time.time() < until:
            batch = 10 // len(frontends) * frontends
            # HotROD's own timeouts fail some orders on a busy machine.
            list(pool.map(lambda frontend: eventually(lambda: frontend.is_up("/dispatch?customer=123")), batch))
            orders += len(batch)
    end = int(time.time()) // 10 * 10 + 10
    time.sleep(max(0, end - time.time()))
    return end, orders


@contextlib.contextmanager
def running(hotrod, server, version, query_seconds):
    """Runs one version of HotROD, and yields a client of its frontend."""
    frontend = Client(ports.free_offset())
    command = [hotrod, "all", f"--fix-db-query-delay={query_seconds}s", "--fix-disable-db-conn-mutex"]
    command += [f"--{name}-service-port={ports.free_port()}" for name in ("customer", "driver", "route")]
    command += [f"--frontend-service-port={frontend.port(ports.API)}"]
    environment = os.environ | {
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{server.port(ports.OTLP_HTTP)}",
        "OTEL_RESOURCE_ATTRIBUTES": f"service.version={version}",
        "OTEL_BSP_SCHEDULE_DELAY": "200",
    }
    with processes.background(command, server.directory / f"hotrod-{version}.log", env=environment):
        eventually(lambda: frontend.is_up("/"))
        yield frontend
