"""Kafka as a source and as a destination. Of the binaries that are tested, only the release supports it."""

import concurrent.futures
import random
import threading
import time

import pytest

from testing.harness import otlp, ports, write_file
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import collector
from testing.harness.peers.kafka import PASSWORD, USER, kafka
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("release", "collector")

MESSAGES = "tributary_source_messages_total"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with kafka(tmp_path_factory.mktemp("broker")) as running:
        yield running


def health(node):
    return node.request(ports.HEALTH, "GET", "/health/status").body.decode()


def test_the_spans_of_a_collector_count_once_while_edges_join_crash_and_stop(tmp_path, broker):
    exporter = {"brokers": [broker.plain], "producer": {"compression": "zstd"}}
    source = {"kafka": {"brokers": [broker.plain], "properties": {"session.timeout.ms": "20000"}}}
    with Cluster(tmp_path, "a", **quick()) as cluster, collector(tmp_path, {"kafka": exporter}) as sender:
        for name in ("first", "second"):
            cluster.add_edge(name).config |= {"sources": {"bus": source}}
        over, repeated = threading.Event(), 0

        def send():
            sent = 0
            while not over.wait(0.02):
                otlp.send(sender, otlp.spans(200, "shop", "GET /"), otlp.PROTOBUF)
                sent += 200
            return sent

        def start(edge):
            cluster.start(edge)
            eventually(lambda: edge.counters_by(MESSAGES, "outcome")["accepted"] > 10)
            return edge.counters_by(MESSAGES, "outcome")["repeated"]

        cluster.start(*cluster.cores)
        with concurrent.futures.ThreadPoolExecutor() as threads:
            sending = threads.submit(send)
            try:
                for edge in cluster.edges * 6:
                    time.sleep(random.uniform(0, 2))
                    edge.kill()
                    repeated += start(edge)
                cluster.edges[0].stop()
                eventually(lambda: cluster.edges[1].counters("^tributary_source_partitions$") == 4)
            finally:
                over.set()
        print(f"{sending.result()} spans were sent, and the edges skipped {repeated} messages that they had counted")
        cluster.cores[0].await_total(f"sum({CALLS})", sending.result())
        assert repeated > 0


def test_data_waits_for_the_password_and_the_tenant_and_passes_through_tls(tmp_path, broker):
    def settings(password_file):
        sasl = {"mechanism": "SCRAM-SHA-512", "username": USER, "password": f"${{file:{password_file}}}"}
        return {"brokers": [broker.secure], "topics": {"traces": "a"}, "tls": {"ca_file": broker.ca_file}, "sasl": sasl}

    wrong, right = write_file(tmp_path, "wrong", "wrong"), write_file(tmp_path, "right", PASSWORD)
    sources = {
        "bus": {"kafka": settings(right), "group": "bus", "tenant": "shop"},
        "json": {"kafka": settings(right), "group": "json", "encoding": "otlp_json"},
    }
    writer = Server(tmp_path / "writer", config=quick(destinations={"bus": {"kafka": settings(wrong)}}))
    with writer, Server(tmp_path / "reader", config=quick(sources=sources)) as reader:
        writer.start()
        otlp.send(writer, otlp.spans(50_000, "shop", "larger than a message"), otlp.PROTOBUF)
        eventually(lambda: "check kafka.sasl" in health(writer))
        wrong.write_text(PASSWORD)
        eventually(lambda: writer.counters("^tributary_forward_sent_items_total$") == 50_000)

        reader.start()
        eventually(lambda: "the source's tenant" in health(reader) and "is skipped" in reader.log.read_text())
        reader.ctl("tenant", "apply", write_file(tmp_path, "shop.yaml", {"name": "shop"}))
        reader.headers = {"X-Scope-OrgID": "shop"}
        reader.await_total(f"sum({CALLS})", 50_000)
