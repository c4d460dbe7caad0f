"""An invalid request is refused with its protocol's own error, is counted, and leaves nothing in the store."""

import gzip

import grpc
import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, by_label
from testing.harness.otlp import JSON, PROTOBUF
from testing.harness.ports import API, OTLP_HTTP
from testing.harness.server import quick

MAX_REQUEST_MIB, BOMB_MIB, PEAK_MIB = 1, 128, 64
DEEP = 100_000
TEXT, MESSAGE = otlp.as_json(otlp.spans(5, "refused", "x")), otlp.as_protobuf(otlp.spans(5, "refused", "x"))
BROKEN_MESSAGE = MESSAGE + b"\x0a\xff\xff\xff\xff\x0f"

# The body, its content type, and its content encoding.
BODIES = {
    "broken protobuf": (BROKEN_MESSAGE, PROTOBUF, "identity"),
    "truncated protobuf": (MESSAGE[:-3], PROTOBUF, "identity"),
    "broken JSON": (TEXT[:-2], JSON, "identity"),
    "JSON of another shape": (b'{"resourceSpans": 7}', JSON, "identity"),
    "deeply nested JSON": (b'{"resourceSpans":' + b"[" * DEEP, JSON, "identity"),
    "broken gzip": (gzip.compress(MESSAGE)[:-9], PROTOBUF, "gzip"),
    "unknown encoding": (MESSAGE, PROTOBUF, "lzma"),
}
QUERIES = {
    "syntax error": {"query": "sum("},
    "no expression": {"query": ""},
    "unknown function": {"query": "no_such_function(up)"},
    "expression of 1 MB": {"query": 'up{job="' + "x" * 1_000_000 + '"}'},
    "deeply nested parentheses": {"query": "(" * DEEP + "1" + ")" * DEEP},
    "deeply nested calls": {"query": "sum(" * DEEP + "up" + ")" * DEEP},
    "many minus signs": {"query": "-" * DEEP + "1"},
    "many additions": {"query": "1" + "+1" * DEEP},
    "invalid time": {"query": "up", "time": "yesterday"},
    "invalid regular expression": {"query": 'up{job=~"("}'},
    "range of 11,001 steps": {"query": "up", "start": 0, "end": 11_001, "step": 1},
    "range that ends before its start": {"query": "up", "start": 60, "end": 0, "step": 1},
    "step of zero": {"query": "up", "start": 0, "end": 60, "step": 0},
}


@pytest.fixture(scope="module")
def config():
    return quick(receivers={"max_request_size": f"{MAX_REQUEST_MIB}MiB"})


@pytest.fixture(scope="module", autouse=True)
def idle_mib(server):
    """The node's memory after it has counted and stored some spans."""
    otlp.send(server, otlp.spans(3, "good", "before"))
    server.await_total(CALLS, 3)
    return server.memory_mib("VmRSS")


@pytest.fixture
def is_counted(server):
    with server.counters_rise("refused"):
        yield


def assert_refused_with_status(reply, content_type):
    """The body of the reply must be a google.rpc.Status with a message, in the encoding of the request."""
    assert 400 <= reply.status < 500
    assert reply.headers["content-type"].split(";")[0] == content_type
    assert reply.json().get("message") if content_type == JSON else otlp.decode(reply.body).get(2)


@pytest.mark.parametrize("case", BODIES)
def test_invalid_body_is_refused(server, is_counted, case):
    body, content_type, encoding = BODIES[case]
    assert_refused_with_status(otlp.post(server, body, content_type, **{"Content-Encoding": encoding}), content_type)


@pytest.mark.parametrize("content_type", [JSON, PROTOBUF])
def test_gzip_bomb_is_refused(server, is_counted, content_type):
    # Both are valid requests without spans, so only their size is wrong.
    blanks = b" " * (BOMB_MIB << 20)
    body = b'{"resourceSpans":[%b]}' % blanks if content_type == JSON else otlp.field(1000, blanks)
    bomb = gzip.compress(body, 1)
    assert len(bomb) < MAX_REQUEST_MIB << 20
    assert_refused_with_status(otlp.post(server, bomb, content_type, **{"Content-Encoding": "gzip"}), content_type)


@pytest.mark.parametrize(
    "port, method, path, content_type",
    [
        (OTLP_HTTP, "POST", "/v1/traces", "text/plain"),
        (OTLP_HTTP, "POST", "/v1/traces/no/such", JSON),
        (OTLP_HTTP, "GET", "/v1/traces", JSON),
        (API, "GET", "/api/v1/no/such", JSON),
    ],
)
def test_wrong_path_method_or_content_type_is_refused(server, is_counted, port, method, path, content_type):
    assert 400 <= server.request(port, method, path, TEXT, {"Content-Type": content_type}).status < 500


def test_broken_grpc_message_is_refused(server, is_counted):
    assert otlp.grpc_call(server, otlp.GRPC_TRACES, BROKEN_MESSAGE)[0] == "INVALID_ARGUMENT"


def test_gzip_bomb_over_grpc_is_refused(server, is_counted):
    bomb = otlp.field(1000, bytes(8 * MAX_REQUEST_MIB << 20))
    code, _ = otlp.grpc_call(server, otlp.GRPC_TRACES, bomb, compression=grpc.Compression.Gzip)
    assert code in ("INVALID_ARGUMENT", "RESOURCE_EXHAUSTED")


def test_unknown_grpc_method_is_refused(server, is_counted):
    assert otlp.grpc_call(server, "/no.such.Service/Export", MESSAGE)[0] == "UNIMPLEMENTED"


@pytest.mark.parametrize("case", QUERIES)
def test_invalid_query_is_refused_with_a_short_error(server, is_counted, case):
    reply = server.post_form("query_range" if "step" in QUERIES[case] else "query", QUERIES[case])
    answer = reply.json()
    assert 400 <= reply.status < 500 and len(reply.body) < 10_000
    assert answer["status"] == "error" and answer["errorType"] and answer["error"]


def test_node_still_accepts_spans_and_has_stored_nothing_that_it_refused(server):
    otlp.send(server, otlp.spans(4, "good", "after"))
    assert by_label(server.await_total(CALLS, 7), "span_name") == {"before": 3, "after": 4}


def test_refused_requests_took_little_memory(server, idle_mib):
    assert server.memory_mib("VmHWM") - idle_mib <= PEAK_MIB
