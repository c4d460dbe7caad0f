"""Kafka as a source and as a destination. Of the binaries that are tested, only the release supports it."""

import concurrent.futures
import contextlib
import random
import signal
import threading
import time

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from google.protobuf.message import DecodeError
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from testing.harness import faults, otlp, ports, processes, write_file
from testing.harness.alerts import AlertRecorder, rule_group
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import collector
from testing.harness.peers.kafka import PARTITIONS, PASSWORD, USER, ClusterBroker, consume, java, kafka, produce
from testing.harness.probe import Probe
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("release", "collector")

MESSAGES = "tributary_source_messages_total"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with kafka(tmp_path_factory.mktemp("broker")) as running:
        yield running


@pytest.fixture
def admin(broker):
    return AdminClient({"bootstrap.servers": broker.plain})


def create(admin, topic):
    admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()


def reader_of(directory, broker, topic):
    """A node that reads a topic, with a hard memory limit of 384 MiB, and 128 MiB for queries."""
    source = {"kafka": {"brokers": [broker.plain], "topics": {"traces": topic}}, "group_id": topic}
    return Server(directory, config=quick(sources={"bus": source}, memory="512MiB"))


def messages(count, padding_bytes=0):
    """Requests with one span each, and an unknown field of zeros."""
    padding = otlp.field(15, bytes(padding_bytes))
    return [otlp.as_protobuf(otlp.spans(1, "shop", "GET /")) + padding for _ in range(count)]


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
            return edge.counters_by(MESSAGES, "outcome")["duplicate"]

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
        "bus": {"kafka": settings(right), "group_id": "bus", "tenant": "shop"},
        "json": {"kafka": settings(right), "group_id": "json", "encoding": "otlp_json"},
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


def test_a_backlog_that_compresses_well_stays_within_the_memory_limit(tmp_path, broker, admin):
    create(admin, "zeros")
    for partition in range(PARTITIONS):
        produce(broker, "zeros", messages(300, 900_000), partition, batch_bytes=10_000_000)
    with reader_of(tmp_path, broker, "zeros") as reader:
        reader.start()
        reader.await_total(f"sum({CALLS})", 300 * PARTITIONS)
        assert reader.memory_mib("VmHWM") < 384


def test_a_batch_that_is_too_large_to_decompress_costs_only_its_own_messages(tmp_path, broker, admin):
    create(admin, "large")
    produce(broker, "large", messages(3, 50 << 20), partition=2, batch_bytes=200 << 20)
    for partition in range(PARTITIONS):
        produce(broker, "large", messages(1), partition)
    with reader_of(tmp_path, broker, "large") as reader:
        reader.start()
        reader.await_total(f"sum({CALLS})", PARTITIONS)
        assert reader.counters_by(MESSAGES, "outcome")["rejected"] == 3
        assert "too large to decompress" in reader.log.read_text()


def test_a_topic_that_is_created_again_and_passes_the_old_offset_is_read_from_its_start(tmp_path, broker, admin):
    create(admin, "again")
    produce(broker, "again", messages(100))
    with reader_of(tmp_path, broker, "again") as reader:
        reader.start()
        reader.await_total(f"sum({CALLS})", 100)
        reader.process.send_signal(signal.SIGSTOP)
        admin.delete_topics(["again"])["again"].result()
        create(admin, "again")
        produce(broker, "again", messages(150))
        reader.process.send_signal(signal.SIGCONT)
        reader.await_total(f"sum({CALLS})", 250)


def test_messages_that_were_deleted_unread_are_reported(tmp_path, broker, admin):
    create(admin, "deleted")
    produce(broker, "deleted", messages(10))
    with reader_of(tmp_path, broker, "deleted") as reader:
        reader.start()
        reader.await_total(f"sum({CALLS})", 10)
        reader.stop()
        produce(broker, "deleted", messages(10))
        for deletion in admin.delete_records([TopicPartition("deleted", 0, 15)]).values():
            deletion.result()
        reader.start()
        reader.await_total(f"sum({CALLS})", 15)
        assert reader.counters("^tributary_source_offset_resets_total$") == 1


def readable_spans(address, topic):
    """The spans of a topic that Python's protobuf can read."""
    spans = []
    for message in consume(address, topic):
        with contextlib.suppress(DecodeError):
            blocks = ExportTraceServiceRequest.FromString(message).resource_spans
            spans += [span for block in blocks for scope in block.scope_spans for span in scope.spans]
    return spans


def test_a_request_with_invalid_utf_8_leaves_its_neighbours_readable(tmp_path, broker, admin):
    create(admin, "neighbours")
    destination = {"kafka": {"brokers": [broker.plain], "topics": {"traces": "neighbours"}}}
    with Server(tmp_path, config=quick(destinations={"bus": destination})) as writer:
        writer.start()
        for number in range(100):
            otlp.send(writer, otlp.spans(10, "shop", "good"), otlp.PROTOBUF)
            if number == 50:
                invalid = otlp.as_protobuf(otlp.spans(1, "shop", "invalid")).replace(b"invalid", b"\xff" * 7)
                assert otlp.post(writer, invalid, otlp.PROTOBUF).status == 200
        eventually(lambda: writer.counters("^tributary_forward_sent_items_total$") == 1001)
    assert len(readable_spans(broker.plain, "neighbours")) == 1000
    assert len(consume(broker.plain, "neighbours")) < 100, "the other requests are still joined"


def cut_off(broker):
    """Nothing reaches the broker's ports, and nothing comes from them."""
    return dropping(f"ip saddr {broker.host}", f"ip daddr {broker.host}")


@contextlib.contextmanager
def dropping(*matches):
    rules = "".join(f"{match} drop; " for match in matches)
    processes.run(["nft", f"table ip cut {{ chain out {{ type filter hook output priority 0; {rules}}}; }}"])
    yield
    processes.run(["nft", "delete table ip cut"])


@pytest.mark.long(minutes=15)
@pytest.mark.root("cuts brokers off")
def test_no_edge_needs_a_restart_while_one_of_three_brokers_after_the_other_fails(tmp_path):
    """Each reader has a group and a tenant of its own, so that none covers for another."""
    java()
    with faults.isolated(), contextlib.ExitStack() as stack:
        brokers = [stack.enter_context(ClusterBroker(tmp_path, number)) for number in range(3)]
        addresses = [broker.plain for broker in brokers]
        client = {"bootstrap.servers": ",".join(addresses), "log_level": 0}
        admin = AdminClient(client)
        eventually(lambda: len(admin.list_topics().brokers) == 3, 120)
        for topic in ("otlp_spans", "copies"):
            create(admin, topic)
        destination = {"kafka": {"brokers": addresses, "topics": {"traces": "copies"}}}
        nodes = []
        for name in "abc":
            source = {"kafka": {"brokers": addresses}, "group_id": name}
            config = quick(sources={"bus": source}, destinations={"bus": destination} if name == "a" else {})
            nodes.append(stack.enter_context(Server(tmp_path / name, config=config)))
            nodes[-1].start()
        producer, errors = Producer(client | {"enable.idempotence": True}), []

        def send():
            producer.produce("otlp_spans", *messages(1), on_delivery=lambda error, _: errors.append(error))
            producer.poll(0)

        def counted():
            return [sum(node.query(f"sum({CALLS})").values()) for node in nodes]

        writes = Probe(send, 0.1)
        for number in range(10):
            fault = (faults.paused, faults.killed, cut_off)[(number + number // 3) % 3]
            with fault(brokers[number % 3]):
                time.sleep(60 if number % 2 else 20)
            sent = len(writes.successes)
            eventually(lambda sent=sent: min(counted()) > sent, 240, every=1)
            topics = ("otlp_spans", "copies", "__consumer_offsets")
            eventually(lambda topics=topics: all(is_in_sync(admin, topic) for topic in topics), 240, every=1)
        writes.stop()
        assert producer.flush(60) == 0 and not any(errors)
        sent = len(writes.successes)
        eventually(lambda: counted() == [sent] * 3, 240, every=1)
        eventually(lambda: nodes[0].counters("^tributary_forward_sent_items_total$") == sent, 240, every=1)
        copies = {span.SerializeToString() for span in readable_spans(client["bootstrap.servers"], "copies")}
        assert len(copies) == sent
        eventually(lambda: all(node.counters("^tributary_source_up$") == 1 for node in nodes), 120)
        print(f"{sent} spans. New clients:", [node.counters("source_client_restarts_total$") for node in nodes])


@pytest.mark.long(minutes=9)
@pytest.mark.root("cuts a broker off")
def test_an_unreachable_broker_pages_no_healthy_service_and_hides_no_failure(tmp_path):
    """`pay` and `mail` send through a Collector and Kafka, and `cart` directly to the same edge."""
    java()
    rate = "sum by (service_name) (rate(%s[30s]))"
    failures = rate % (CALLS + '{status_code="STATUS_CODE_ERROR"}')
    alerts = {"alert": "Silent", "expr": f"{rate % CALLS} < 1"}, {"alert": "Failing", "expr": f"{failures} > 0"}
    with faults.isolated(), contextlib.ExitStack() as stack:
        broker, pages = stack.enter_context(kafka(tmp_path)), stack.enter_context(AlertRecorder())
        create(AdminClient({"bootstrap.servers": broker.plain}), "otlp_spans")
        sender = stack.enter_context(collector(tmp_path, {"kafka": {"brokers": [broker.plain]}}))
        cluster = stack.enter_context(Cluster(tmp_path, "a", rules={"alertmanagers": [{"url": pages.url}]}))
        core, edge = cluster.cores[0], cluster.add_edge("eu")
        edge.config |= {"sources": {"bus": {"kafka": {"brokers": [broker.plain]}}}}
        cluster.start(core, edge)
        status, running = {"pay": 0, "mail": 0}, {"cart"}

        def send():
            for service, code in status.items():
                otlp.send(sender, otlp.spans(5, service, "GET /", status=code), otlp.PROTOBUF)
            for service in list(running):
                otlp.send(edge, otlp.spans(5, service, "GET /"), otlp.PROTOBUF)

        def paged(name):
            return {alert["labels"]["service_name"] for alert in pages.named(name)}

        def late_edges():
            (group,) = (group for group in core.api("rules")["data"]["groups"] if group["name"] == "g")
            return {name for rule in group["rules"] for name in rule.get("lateEdges", [])}

        stack.callback(Probe(send, 1).stop)
        eventually(lambda: len(core.query(f"{rate % CALLS} > 4")) == 3, 120, every=1)
        core.ctl_text("rule", "apply", write_file(tmp_path, "rules.yml", {"groups": [rule_group("g", "10s", *alerts)]}))
        time.sleep(30)
        assert not late_edges(), "a source that works holds nothing"

        port = broker.plain.split(":")[1]
        with dropping(f"tcp sport {port}", f"tcp dport {port}"):
            time.sleep(40)
            status["pay"] = 2
            running.clear()
            time.sleep(20)
            status["pay"] = 0
            time.sleep(120)
            assert paged("Silent") == {"cart"}
            assert late_edges() == {"eu (eu)/kafka"}
        eventually(lambda: paged("Failing"), 240, every=1)
        eventually(lambda: not late_edges(), 240, every=1)
        time.sleep(40)
        assert (paged("Silent"), paged("Failing")) == ({"cart"}, {"pay"})


def is_in_sync(admin, topic):
    with contextlib.suppress(KafkaException):
        partitions = admin.list_topics(topic, timeout=5).topics[topic].partitions.values()
        return bool(partitions) and all(len(partition.isrs) == 3 for partition in partitions)
    return False
