"""The spans, the schedule and the polls of a trial, which are kept in a folder."""

import contextlib
import http.server
import json
import threading
import time
from dataclasses import asdict, dataclass

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from testing.harness import otlp, write_file

REPLAY_ENDS_SECONDS_AGO = 120


@dataclass(frozen=True)
class Injection:
    """A fault as it happened. The times are Unix seconds."""

    kind: str
    target: str
    strength: str
    copy: str
    root: str
    start: float
    end: float


@dataclass(frozen=True)
class Schedule:
    seed: int
    time_scale: float
    names_by_host: dict[str, str]
    injections: list[Injection]


class Recording:
    """`spans.bin` has the OTLP requests in the order of their arrival, each after its length in four bytes."""

    def __init__(self, folder):
        self.folder, self.lock = folder, threading.Lock()

    def add_request(self, body):
        with self.lock, open(self.folder / "spans.bin", "ab") as file:
            file.write(len(body).to_bytes(4, "big") + body)

    def requests(self):
        with open(self.folder / "spans.bin", "rb") as file:
            while length := int.from_bytes(file.read(4), "big"):
                yield ExportTraceServiceRequest.FromString(file.read(length))

    def add_poll(self, at, incidents):
        with open(self.folder / "polls.jsonl", "a") as file:
            print(json.dumps({"at": at, "incidents": incidents}), file=file)

    def polls(self):
        return [json.loads(line) for line in (self.folder / "polls.jsonl").read_text().splitlines()]

    def write_schedule(self, schedule):
        write_file(self.folder, "schedule.json", asdict(schedule))

    def schedule(self):
        fields = json.loads((self.folder / "schedule.json").read_text())
        return Schedule(**fields | {"injections": [Injection(**injection) for injection in fields["injections"]]})

    def replay(self, server):
        """Sends all spans as history, and returns the seconds that were added to their times."""
        last_ns = max(span.end_time_unix_nano for request in self.requests() for _, span in spans_of(request))
        shift_ns = time.time_ns() - REPLAY_ENDS_SECONDS_AGO * 10**9 - last_ns
        for request in self.requests():
            for _, span in spans_of(request):
                span.start_time_unix_nano += shift_ns
                span.end_time_unix_nano += shift_ns
                for event in span.events:
                    event.time_unix_nano += shift_ns
            otlp.post_until_acknowledged(server, request.SerializeToString())
        return shift_ns / 1e9


@contextlib.contextmanager
def tee(recording, server):
    """Yields the URL of an OTLP/HTTP endpoint that records each request and passes it on to the server."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            request = ExportTraceServiceRequest.FromString(self.rfile.read(int(self.headers["Content-Length"])))
            name_redis(request)
            body = request.SerializeToString()
            recording.add_request(body)
            otlp.post_until_acknowledged(server, body)
            self.send_response_only(200)
            self.send_header("Content-Length", 0)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as endpoint:
        endpoint.socket.listen(128)
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{endpoint.server_port}"
        finally:
            endpoint.shutdown()


def name_redis(request):
    """Adds a database name to the spans of Redis. They have none, so all copies would seem to share one Redis."""
    for service, span in spans_of(request):
        if attributes(span).get("db.system") == "redis":
            span.attributes.add(key="db.name").value.string_value = f"cache-{copy_of(service)}"


def copy_of(name):
    """The suffix of the name of a service or a database."""
    return name.rpartition("-")[2]


def spans_of(request):
    """Yields each span with the name of its service."""
    for block in request.resource_spans:
        service = attributes(block.resource)["service.name"]
        for scope in block.scope_spans:
            for span in scope.spans:
                yield service, span


def attributes(owner):
    return {attribute.key: attribute.value.string_value for attribute in owner.attributes}
