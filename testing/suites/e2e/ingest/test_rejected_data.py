"""A node tells the client, and counts, what it does not keep: logs, and metrics and spans far from the present."""

import json
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, by_label

COUNTERS = "refused|rejected|dropped"
YEAR_NS = 365 * 86_400 * 10**9
POINT = {"asInt": "1", "timeUnixNano": "1700000000000000000"}
SUM = {"name": "requests", "sum": {"dataPoints": [POINT] * 3, "aggregationTemporality": 2, "isMonotonic": True}}
RECORD = {"timeUnixNano": "1700000000000000000", "body": {"stringValue": "a line"}}
TEXTS = {
    "metrics": json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [SUM]}]}]}),
    "logs": json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": [RECORD] * 3}]}]}),
}
MESSAGES = {"metrics": otlp.metrics_protobuf(3, YEAR_NS), "logs": otlp.logs_protobuf(3)}
METHODS = {"traces": otlp.GRPC_TRACES, "metrics": otlp.GRPC_METRICS, "logs": otlp.GRPC_LOGS}


def assert_rejects(server, count, protocol, signal, text, message):
    with server.counters_rise(COUNTERS, count):
        if protocol == "grpc":
            code, response = otlp.grpc_call(server, METHODS[signal], message)
            assert code == "OK"
            rejected, reason = otlp.partial_success_bytes(response)
        else:
            body, content_type = (text, otlp.JSON) if protocol == "json" else (message, otlp.PROTOBUF)
            reply = otlp.post(server, body, content_type, f"/v1/{signal}")
            assert reply.status == 200 and reply.headers["content-type"].startswith(content_type)
            rejected, reason = otlp.partial_success(reply)
    assert rejected == count and reason


@pytest.mark.parametrize("protocol", ["json", "protobuf", "grpc"])
@pytest.mark.parametrize("signal", ["metrics", "logs"])
def test_other_signals_are_rejected_with_a_reason(server, signal, protocol):
    assert_rejects(server, 3, protocol, signal, TEXTS[signal], MESSAGES[signal])


@pytest.mark.parametrize("years, protocol", [(-10, "json"), (10, "json"), (-10, "grpc")])
def test_spans_far_from_the_present_are_rejected_and_the_others_are_kept(server, years, protocol):
    service = f"{protocol}{years}"
    batch = otlp.spans(4, service, "gone", time.time_ns() + years * YEAR_NS) + otlp.spans(2, service, "kept")
    assert_rejects(server, 4, protocol, "traces", otlp.as_json(batch), otlp.as_protobuf(batch))
    assert by_label(server.await_total(f'{CALLS}{{service_name="{service}"}}', 2), "span_name") == {"kept": 2}
