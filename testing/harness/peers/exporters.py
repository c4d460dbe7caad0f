"""Real OTLP exporters with their default settings. Each sends spans continuously, and records what it has sent.

The Collector retries a request for 5 minutes. The SDKs give up after about 10 seconds, and JavaScript's gRPC exporter
never retries. So a batch of an SDK may stay unacknowledged in an outage, which a test marks with `Exporters.outage`.
"""

import contextlib
import json
import math
import os
import random
import re
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from testing.harness import otlp, processes, tools
from testing.harness.peers.collector import collector, collector_binary
from testing.harness.ports import OTLP_GRPC, OTLP_HTTP
from testing.harness.waiting import DEADLINE_SECONDS, eventually

HERE = Path(__file__).parent
JAVASCRIPT = [
    "@opentelemetry/api@1.10.0",
    "@opentelemetry/resources@3.2.0",
    "@opentelemetry/sdk-trace@3.2.0",
    *(f"@opentelemetry/exporter-trace-otlp-{name}@0.303.0" for name in ("grpc", "http", "proto")),
]


def install():
    collector_binary()
    javascript_sdk()


def javascript_sdk():
    return tools.node_modules("javascript-sdk", JAVASCRIPT)


@dataclass
class Batch:
    """The spans of one request, each as [name, status, end_ns, duration_ns]."""

    spans: list
    is_acked: bool = False
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf

    def overlaps(self, outages):
        return any(self.began <= ended and began <= self.ended for began, ended in outages)


class Exporters(contextlib.ExitStack):
    """The exporters of a test. They send to the ports of the client `to`, over TLS if they get a `ca_file`."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.all = Path(directory), []
        self.outages = []

    def add_sdk(self, language, protocol, to, *flags, key=None, ca_file=None, spans_per_second=400):
        command = [sys.executable, HERE / "sdk.py"] if language == "python" else ["node", HERE / "sdk.cjs"]
        address = f"https://{to.host.replace('127.0.0.1', 'localhost')}" if ca_file else f"http://{to.host}"
        address += f":{to.port(OTLP_GRPC)}" if protocol == "grpc" else f":{to.port(OTLP_HTTP)}/v1/traces"
        ignored = r"OTEL_|NODE_OPTIONS|(REQUESTS|CURL)_CA_BUNDLE"
        environment = {name: value for name, value in os.environ.items() if not re.match(ignored, name)}
        if language == "javascript":
            environment["NODE_PATH"] = javascript_sdk()
        if ca_file:
            environment |= {"OTEL_EXPORTER_OTLP_HEADERS": f"x-api-key={key}", "OTEL_EXPORTER_OTLP_CERTIFICATE": ca_file}
        service = f"{language}-{protocol}-{len(self.all)}"
        command += [protocol, address, service, str(spans_per_second), *flags]
        with processes.open_log(self.directory / f"{service}.log") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            process = subprocess.Popen(command, env=environment, **pipes)
        self.callback(process.wait)
        self.callback(process.kill)
        self.all.append(Sdk(service, process, retries=(language, protocol) != ("javascript", "grpc")))
        return self.all[-1]

    def add_collector(self, protocol, to, ca_file=None, certificate=None, **extensions):
        """With TLS, it needs a client certificate, or one extension that adds the API key."""
        name, port = ("otlp", OTLP_GRPC) if protocol == "grpc" else ("otlphttp", OTLP_HTTP)
        exporter = {"endpoint": f"{'https' if ca_file else 'http'}://{to.host}:{to.port(port)}"}
        if certificate:
            exporter["tls"] = {"ca_file": ca_file, "cert_file": certificate.file, "key_file": certificate.key}
        elif ca_file:
            exporter |= {"tls": {"ca_file": ca_file}, "auth": {"authenticator": next(iter(extensions))}}
        elif protocol == "grpc":
            exporter["tls"] = {"insecure": True}
        client = self.enter_context(collector(self.directory, {name: exporter}, extensions))
        self.all.append(CollectorWithLoad(f"collector-{protocol}-{len(self.all)}", client))
        self.callback(self.all[-1].end_load)

    @contextlib.contextmanager
    def outage(self):
        """Marks a block in which an edge is down. The outage lasts until all exporters have reached it again."""
        began = time.monotonic()
        yield
        self.await_progress()
        self.outages.append((began, time.monotonic()))

    def await_progress(self):
        """Waits until each exporter has got another acknowledgement, and has no backlog."""
        for exporter, before in [(exporter, exporter.progress()) for exporter in self.all]:
            eventually(lambda one=exporter, before=before: one.progress() > before and not one.has_backlog())

    def finish(self):
        for exporter in self.all:
            exporter.end_load()
        for exporter in self.all:
            exporter.finish()


class Sdk:
    """A running sdk.py or sdk.cjs."""

    def __init__(self, service, process, retries):
        self.service, self.process, self.retries = service, process, retries
        self.batches, self.created = [], None
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self):
        for event in map(json.loads, self.process.stdout):
            if "spans" in event:
                self.batches.append(Batch(event["spans"]))
            elif "acked" in event:
                batch = self.batches[event["batch"] - 1]
                batch.ended = time.monotonic()
                batch.is_acked = event["acked"]
            else:
                self.created = event["ended"]

    def progress(self):
        return sum(batch.is_acked for batch in self.batches)

    def has_backlog(self):
        return False

    def end_load(self):
        self.process.stdin.close()

    def finish(self):
        assert self.process.wait(DEADLINE_SECONDS) == 0, f"{self.service} has failed"
        self.reader.join()
        assert self.created == sum(len(batch.spans) for batch in self.batches), f"{self.service} has dropped spans"


class CollectorWithLoad:
    """A Collector, and a thread that sends spans to it. Its queue of 1,000 requests lasts for 200 seconds."""

    REQUESTS_PER_SECOND, SPANS_PER_REQUEST = 5, 100
    retries = True

    def __init__(self, service, client):
        self.service, self.client, self.batches, self.over = service, client, [], threading.Event()
        self.sender = threading.Thread(target=self._send, daemon=True)
        self.sender.start()

    def _send(self):
        draw = random.Random(self.service)
        while not self.over.wait(1 / self.REQUESTS_PER_SECOND):
            records = [
                [
                    f"op-{draw.randrange(60)}",
                    2 * (draw.random() < 0.1),
                    time.time_ns(),
                    int(10 ** draw.uniform(2, 10.4)),
                ]
                for _ in range(self.SPANS_PER_REQUEST)
            ]
            spans = [otlp.Span(self.service, name, end, took, status=status) for name, status, end, took in records]
            if otlp.post(self.client, otlp.as_protobuf(spans), otlp.PROTOBUF).status == 200:
                self.batches.append(Batch(records, is_acked=True))

    def _count(self, metric):
        return self.client.counters(f"^otelcol_exporter_{metric}(_total)?$")

    def progress(self):
        return self._count("sent_spans")

    def has_backlog(self):
        return self._count("queue_size") > self.REQUESTS_PER_SECOND

    def end_load(self):
        self.over.set()
        self.sender.join()

    def finish(self):
        sent = len(self.batches) * self.SPANS_PER_REQUEST
        eventually(lambda: self.progress() + self._count("send_failed_spans") >= sent, 300)
        assert self.progress() == sent, f"{self.service} has given up on some spans"
