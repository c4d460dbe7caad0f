"""Real Kafka brokers, from their Maven artifacts."""

import contextlib
import types
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer

from testing.harness import ports, processes, tools, write_file
from testing.harness.waiting import DEADLINE_SECONDS, eventually

VERSION, USER, PASSWORD, PARTITIONS = "4.4.0", "edge", "secret", 4
POM = f"""<project><modelVersion>4.0.0</modelVersion>
<groupId>test</groupId><artifactId>kafka</artifactId><version>1</version><dependencies><dependency>
<groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>{VERSION}</version>
</dependency></dependencies></project>"""


def java():
    def install(home):
        tools.require_toolchains("java", "maven")
        write_file(home, "pom.xml", POM)
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        tools.run(["mvn", "-q", "-B", goal, "-DoutputDirectory=libs"], cwd=home)

    return [
        "java",
        "-Xmx512m",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        tools.installed(f"kafka-{VERSION}", install) / "libs/*",
    ]


def produce(broker, topic, messages, partition=0, batch_bytes=1_000_000):
    """Writes messages with zstd, in batches of at most `batch_bytes` before compression. A larger message is alone."""
    settings = {"compression.type": "zstd", "batch.size": batch_bytes, "message.max.bytes": 10**9, "linger.ms": 1000}
    producer, errors = Producer({"bootstrap.servers": broker.plain, "enable.idempotence": True} | settings), []
    for message in messages:
        producer.produce(topic, message, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(DEADLINE_SECONDS) == 0 and not any(errors), errors


def consume(address, topic):
    """Returns all messages of a topic."""
    settings = {"group.id": "test", "auto.offset.reset": "earliest", "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": address, "enable.auto.commit": False} | settings)
    messages, unread = [], set(range(PARTITIONS))
    with contextlib.closing(consumer):
        consumer.subscribe([topic])
        while unread:
            message = consumer.poll(DEADLINE_SECONDS)
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unread.discard(message.partition())
            else:
                messages.append(message.value())
    return messages


class ClusterBroker(contextlib.ExitStack):
    """One of three brokers, which are also the controllers. Each has a loopback address of its own."""

    def __init__(self, directory, number):
        super().__init__()
        self.host, self.home = f"127.0.0.{10 + number}", Path(directory, f"kafka-{number}")
        self.plain = f"{self.host}:9092"
        settings = {
            "node.id": number,
            "controller.quorum.voters": ",".join(f"{other}@127.0.0.{10 + other}:9093" for other in range(3)),
            "listeners": f"PLAINTEXT://{self.plain},CONTROLLER://{self.host}:9093",
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
        }
        self.file = _format(self.home, settings)
        self.start()

    def start(self):
        command = [*java(), "kafka.Kafka", self.file]
        self.process = self.enter_context(processes.background(command, self.home / "server.log"))

    def kill(self):
        self.process.kill()
        self.process.wait()


def _format(home, settings, *flags):
    """Prepares the folder of a broker, and returns its configuration file."""
    settings = {
        "process.roles": "broker,controller",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": home / "data",
        "num.partitions": PARTITIONS,
        "group.initial.rebalance.delay.ms": 0,
    } | settings
    file = write_file(home, "server.properties", "".join(f"{name}={value}\n" for name, value in settings.items()))
    processes.run([*java(), "kafka.tools.StorageTool", "format", "-t", "dHJpYnV0YXJ5LXRlc3RzMQ", "-c", file, *flags])
    return file


@contextlib.contextmanager
def kafka(directory):
    """Yields the address `plain`, the address `secure` for TLS with SCRAM-SHA-512, and the `ca_file` for that."""
    home = Path(directory, "kafka")
    home.mkdir()
    offset, (certificate, key) = ports.free_offset(), tools.self_signed_certificate(home)
    plain, secure, controller = (f"127.0.0.1:{offset + port}" for port in ports.PORTS[:3])
    login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    settings = {
        "node.id": 1,
        "controller.quorum.voters": f"1@{controller}",
        "listeners": f"PLAINTEXT://{plain},SASL_SSL://{secure},CONTROLLER://{controller}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": login,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": write_file(home, "keystore.pem", key.read_text() + certificate.read_text()),
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
    }
    file = _format(home, settings, "--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]")
    with processes.background([*java(), "kafka.Kafka", file], home / "server.log"):
        eventually(lambda: len(ports.taken(offset)) == 3)
        yield types.SimpleNamespace(plain=plain, secure=secure, ca_file=certificate)
