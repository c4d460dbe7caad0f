"""One node is killed or runs out of disk space, and the exporters retry."""

import itertools
import random
import signal
import time

import pytest

from testing.harness import faults, ports
from testing.harness.client import Client
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.peers.exporters import Exporters
from testing.harness.server import Server
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector")

CONFIG = {"store": {"shards": 4}}
DUPLICATES, REFUSED = "^tributary_edge_requests_duplicate_total", "^tributary_edge_requests_refused_total"


def test_retries_count_once_after_lost_responses_kills_and_restarts(tmp_path, seed, scale):
    draw, front, duplicates = random.Random(seed), Client(ports.free_offset()), 0
    with Server(tmp_path, config=CONFIG) as server, Exporters(tmp_path) as exporters:
        server.start()
        proxies = [faults.LossyProxy(front.port(at), server.port(at)) for at in (ports.OTLP_GRPC, ports.OTLP_HTTP)]
        for proxy in proxies:
            proxy.open()
            exporters.callback(proxy.close)
        for protocol in ("grpc", "http"):
            exporters.add_collector(protocol, front)
            exporters.add_sdk("python", protocol, front)
        exporters.add_sdk("python", "http", front, "gzip")
        for protocol in ("grpc", "json", "protobuf"):
            exporters.add_sdk("javascript", protocol, front)
        exporters.await_progress()

        for fault in itertools.chain(*scale * [("lose responses", "kill", "stop")]):
            time.sleep(draw.uniform(0, 2))
            with exporters.outage():
                if fault == "lose responses":
                    for proxy in proxies:
                        proxy.hold_responses()
                    eventually(lambda: all(proxy.has_held.is_set() for proxy in proxies))
                    time.sleep(draw.uniform(0.1, 0.6))  # More exporters begin to wait for a response.
                server.stop(signal.SIGTERM if fault == "stop" else signal.SIGKILL)
                for proxy in proxies:
                    proxy.close()
                time.sleep(draw.uniform(0, 1.5))
                server.start()
                for proxy in proxies:
                    proxy.open()
            duplicates += server.counters(DUPLICATES)

        assert_all_counted(exporters, [server], [server])
        assert duplicates + server.counters(DUPLICATES), "no request was repeated, so this run has shown nothing"


@pytest.mark.root("mounts a small disk")
def test_collectors_lose_nothing_while_the_disk_is_full(tmp_path, scale):
    with faults.isolated(), Server(tmp_path, config=CONFIG) as server, Exporters(tmp_path) as exporters:
        faults.mount_small_disk(server, 384)
        server.start()
        for protocol in ("grpc", "http"):
            exporters.add_collector(protocol, server)
        exporters.await_progress()
        with faults.disk_full(server):
            eventually(lambda: server.counters(REFUSED))
            time.sleep(min(5 * scale, 60))
        exporters.await_progress()
        assert_all_counted(exporters, [server], [server])
