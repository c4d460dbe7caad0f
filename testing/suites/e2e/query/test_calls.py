"""Calls between services are counted by their client spans, and their callees are named by span ids."""

import json
import random
import time

import pytest

from testing.harness import otlp
from testing.harness.server import quick
from testing.harness.waiting import eventually

SERVER, CLIENT = map(otlp.KINDS.index, ("SERVER", "CLIENT"))
REQUESTS_PER_MINUTE, MINUTES, SLOW_MINUTES = 40, 20, 5
DATABASE = {"db.system": "postgresql", "db.name": "shop"}


@pytest.fixture(scope="module")
def config():
    return quick(span_metric_names="tempo")


@pytest.fixture(scope="module")
def period(server):
    """Sends gateway → a proxy → inventory → a database, which gets slow. The gateway gets some 404s."""
    draw, end, spans = random.Random(1), int(time.time()) // 60 * 60 - 60, {"gateway": [], "inventory": []}
    for number in range(REQUESTS_PER_MINUTE * MINUTES):
        end_ns = (end - 60 * MINUTES) * 10**9 + (2 * number + 1) * 30 * 10**9 // REQUESTS_PER_MINUTE
        query_ms = 300 if end_ns > (end - 60 * SLOW_MINUTES) * 10**9 else 4
        trace, parent = draw.randbytes(16).hex(), ""
        for service, name, kind, own_ms, attributes in [
            ("gateway", "GET /item", SERVER, 9, {}),
            ("gateway", "GET", CLIENT, 7, {"http.url": f"http://proxy:81/items/{number}"}),
            ("inventory", "GET /items/{id}", SERVER, 5, {}),
            ("inventory", "SELECT stock", CLIENT, 0, DATABASE),
        ]:
            span = {"traceId": trace, "spanId": draw.randbytes(8).hex(), "parentSpanId": parent}
            span |= {"startTimeUnixNano": end_ns - (query_ms + own_ms) * 10**6, "endTimeUnixNano": end_ns}
            span |= {"name": name, "kind": kind, "attributes": encoded(attributes)}
            span |= {"status": {"code": 2 if name == "GET" and number % 40 == 0 else 0}}
            spans[service].append(span)
            parent = span["spanId"]
    for service, own in spans.items():
        resource = {"resource": {"attributes": encoded({"service.name": service})}, "scopeSpans": [{"spans": own}]}
        assert otlp.post(server, json.dumps({"resourceSpans": [resource]}).encode()).status == 200
    server.await_total("sum(traces_spanmetrics_calls_total)", 4 * REQUESTS_PER_MINUTE * MINUTES, end)
    eventually(lambda: server.query('traces_service_graph_request_total{server="inventory"}', end))
    return {"start": end - 60 * MINUTES, "end": end}


def encoded(attributes):
    return [{"key": key, "value": {"stringValue": value}} for key, value in attributes.items()]


def test_the_service_graph_has_every_call_under_the_name_of_its_callee(server, period):
    def totals(metric):
        found = server.query(f"sum by (client, server) (traces_service_graph_request_{metric})", period["end"])
        return {(dict(labels)["client"], dict(labels)["server"]): value for labels, value in found.items()}

    first, second = ("gateway", "inventory"), ("inventory", "postgresql/shop")
    assert totals("total") == {first: 800, second: 800}
    assert totals("failed_total") == {first: 20}
    assert totals('server_seconds_sum{connection_type="database"}') == pytest.approx({second: 600 * 0.004 + 200 * 0.3})
    assert totals('server_seconds_bucket{le="0.05",client="gateway"}') == {first: 600}


def test_a_slow_database_is_one_incident_in_the_api_and_in_ctl(server, period):
    server.await_examined()
    overview = server.api("services", **period)["data"]
    assert {row["service"]: row["requests"] for row in overview["services"]} == {"gateway": 800, "inventory": 800}
    since = time.strftime("%H:%M", time.gmtime(period["end"] - 60 * SLOW_MINUTES))
    # Both services count as stopped once their spans have ended.
    [incident] = [incident for incident in overview["incidents"] if incident["kind"] != "stopped"]
    text = incident["text"]
    assert text.startswith("inventory: Mean latency of `SELECT stock` in postgresql/shop rose from 4 ms to 300 ms at ")
    assert text.endswith(f"{since} UTC. It accounts for 100 % of the added latency of gateway.")
    start, end = (time.strftime("%FT%TZ", time.gmtime(second)) for second in period.values())
    printed = server.ctl_text("explain", "--from", start, "--to", end)
    assert text in printed and incident["id"] in printed
    assert text in server.ctl_text("explain", incident["id"])
