"""OTLP requests that are encoded without the product's code and without an SDK, so that a test knows every field."""

import contextlib
import http.client
import itertools
import json
import struct
import time
from dataclasses import dataclass

import grpc

from testing.harness.ports import OTLP_GRPC, OTLP_HTTP
from testing.harness.waiting import DEADLINE_SECONDS, eventually

KINDS = ("UNSPECIFIED", "INTERNAL", "SERVER", "CLIENT", "PRODUCER", "CONSUMER")
JSON, PROTOBUF = "application/json", "application/x-protobuf"
GRPC_TRACES = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
GRPC_METRICS = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
GRPC_LOGS = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
# The trace and span IDs of the spans, in the order in which they are encoded.
ids = itertools.count(1)


@dataclass
class Span:
    service: str
    name: str
    end_ns: int
    duration_ns: int = 5_000_000
    kind: int = 2  # SERVER
    status: int = 0  # 1 OK, 2 ERROR
    trace_id: int = 0  # By default the next of `ids`. Only protobuf has this field.
    parent_id: int = 0  # By default the span has no parent. Only protobuf has this field.


def spans(count, service, name, end_ns=None, **rest):
    end_ns = end_ns or time.time_ns()
    return [Span(service, name, end_ns, **rest) for _ in range(count)]


def by_service(batch):
    services = {}
    for span in batch:
        services.setdefault(span.service, []).append(span)
    return services.items()


def as_json(batch, span_attributes=None, resource_attributes=None):
    def attributes(pairs):
        return [{"key": key, "value": {"stringValue": value}} for key, value in pairs.items()]

    def one(span):
        n = next(ids)
        return {
            "traceId": f"{n:032x}", "spanId": f"{n:016x}", "name": span.name, "kind": span.kind,
            "startTimeUnixNano": str(span.end_ns - span.duration_ns), "endTimeUnixNano": str(span.end_ns),
            "status": {"code": span.status},
        } | ({"attributes": attributes(span_attributes)} if span_attributes else {})  # fmt: skip

    return json.dumps({
        "resourceSpans": [{
            "resource": {"attributes": attributes({"service.name": service} | (resource_attributes or {}))},
            "scopeSpans": [{"scope": {"name": "e2e"}, "spans": [one(s) for s in batch]}],
        } for service, batch in by_service(batch)]
    }).encode()  # fmt: skip


def as_protobuf(batch):
    def one(span):
        n = next(ids)
        return (
            field(1, (span.trace_id or n).to_bytes(16, "big")) + field(2, n.to_bytes(8, "big")) + field(5, span.name)
            + number(6, span.kind) + fixed64(7, span.end_ns - span.duration_ns) + fixed64(8, span.end_ns)
            + field(15, number(3, span.status))
            + (field(4, span.parent_id.to_bytes(8, "big")) if span.parent_id else b"")
        )  # fmt: skip

    return b"".join(
        field(1, resource(service) + field(2, field(1, field(1, "e2e")) + b"".join(field(2, one(s)) for s in batch)))
        for service, batch in by_service(batch)
    )


def metrics_protobuf(points, time_ns):
    point = fixed64(3, time_ns) + fixed64(6, 1)
    total = b"".join(field(1, point) for _ in range(points)) + number(2, 2) + number(3, 1)
    return field(1, resource("e2e") + field(2, field(2, field(1, "requests") + field(7, total))))


def logs_protobuf(records):
    record = fixed64(1, time.time_ns()) + field(5, field(1, "a line"))
    return field(1, resource("e2e") + field(2, b"".join(field(2, record) for _ in range(records))))


def resource(service):
    return field(1, field(1, field(1, "service.name") + field(2, field(1, service))))


# The wire format: https://protobuf.dev/programming-guides/encoding/


def varint(n):
    out = bytearray()
    while n > 0x7F:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    return bytes(out) + bytes([n])


def number(tag, n):
    return varint(tag << 3) + varint(n)


def fixed64(tag, n):
    return varint(tag << 3 | 1) + struct.pack("<Q", n)


def field(tag, content):
    content = content.encode() if isinstance(content, str) else content
    return varint(tag << 3 | 2) + varint(len(content)) + content


def decode(message):
    """Decodes a message without fixed-width fields, such as a response, into {tag: last value}."""
    found, at = {}, 0

    def read():
        nonlocal at
        n = shift = 0
        while True:
            byte = message[at]
            at += 1
            n |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return n

    while at < len(message):
        key = read()
        if key & 7 == 0:
            found[key >> 3] = read()
        elif key & 7 == 2:
            size = read()
            assert at + size <= len(message), "a length beyond the message's end"
            found[key >> 3] = message[at : at + size]
            at += size
        else:
            raise AssertionError(f"unexpected wire type {key & 7}")
    return found


def partial_success(reply):
    """The number of rejected items and the reason for it, from an HTTP reply in either encoding."""
    if reply.headers["content-type"].startswith(JSON):
        partial = reply.json().get("partialSuccess") or {}
        rejected = [int(n) for key, n in partial.items() if key.startswith("rejected")]
        return sum(rejected), partial.get("errorMessage", "")
    return partial_success_bytes(reply.body)


def partial_success_bytes(body):
    partial = decode(decode(body).get(1, b""))
    return partial.get(1, 0), partial.get(2, b"").decode()


def post(client, body, content_type=JSON, path="/v1/traces", **headers):
    return client.request(OTLP_HTTP, "POST", path, body, {"Content-Type": content_type, **headers})


def post_until_acknowledged(client, body, content_type=PROTOBUF, path="/v1/traces"):
    """Repeats a request while the node is down or refuses it."""

    def is_acknowledged():
        with contextlib.suppress(OSError, http.client.HTTPException):
            return post(client, body, content_type, path).status == 200

    eventually(is_acknowledged, every=0.05)


def send(client, batch, content_type=JSON):
    """Sends spans over HTTP, and asserts that all of them are accepted."""
    reply = post(client, as_json(batch) if content_type == JSON else as_protobuf(batch), content_type)
    assert reply.status == 200, f"the request was refused: {reply}"
    assert partial_success(reply) == (0, "")


def grpc_call(client, method, message, **options):
    """Calls a gRPC method without TLS. Returns the name of the status code, and the response or the error's text."""
    with grpc.insecure_channel(f"{client.host}:{client.port(OTLP_GRPC)}") as channel:
        return grpc_call_on(channel, method, message, **options)


def grpc_call_on(channel, method, message, **options):
    try:
        return "OK", channel.unary_unary(method)(message, timeout=DEADLINE_SECONDS, **options)
    except grpc.RpcError as error:
        return error.code().name, error.details()
