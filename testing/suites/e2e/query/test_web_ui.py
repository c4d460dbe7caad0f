"""The server's side of the web UI: its files, its settings, and the API that says what has changed and why."""

import re
import time

import pytest

from testing.harness import otlp
from testing.harness.ports import API
from testing.harness.server import quick
from testing.harness.waiting import eventually

MINUTE, HOUR = 60, 3600
VIEWS = "/", "/service?name=shop", "/map", "/alerts", "/query?g0.expr=up", "/graph?g0.expr=up", "/cluster"
VIEWS += "/incidents", "/incident?id=a", "/models", "/cardinality", "/audit"
ASSETS = {
    "page.js": "text/javascript",
    "editor.js": "text/javascript",
    "page.css": "text/css",
    "licenses.txt": "text/plain",
}
POLICY = (
    "default-src 'none'; script-src 'nonce-{0}'; style-src 'nonce-{0}'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
TRACE_URL = "http://localhost:16686/trace/{trace}?uiFind={span}"
# Each request, with the parameter that its error must name.
INVALID_REQUESTS = {
    "causes?service=shop&offset=soon": "offset",
    "causes?service=shop&offset=10m": "offset",
    "causes?service=shop&start=yesterday": "start",
    "services?start=2000&end=1000": "end",
    "services?match=%7Bregion": "match",
    "services?calls=no": "calls",
    "incidents?match=up": "match",
    "services?match=up": "match",
    "services?match=%7Ble=%221%22%7D": "match",
}


@pytest.fixture(scope="module")
def config():
    return quick(span_metric_names="otel", web_ui={"trace_url": TRACE_URL})


@pytest.fixture(scope="module")
def hour(server):
    """Sends two hours of spans, and returns the start and end of the second one.

    The operation `pay` has 20 requests a minute. One fails every ten minutes, and five a minute in the last 20 minutes.
    """
    end, batch = int(time.time()) // MINUTE * MINUTE - MINUTE, []
    for age in range(120):
        end_ns, failures = (end - age * MINUTE - 45) * 10**9, 5 if age < 20 else int(age % 10 == 0)
        batch += otlp.spans(failures, "shop", "pay", end_ns, status=2) + otlp.spans(
            20 - failures, "shop", "pay", end_ns
        )
        batch += otlp.spans(30, "shop", "browse", end_ns) + otlp.spans(3, "mail", "send", end_ns)
    otlp.send(server, batch, otlp.PROTOBUF)
    server.await_total("traces_span_metrics_calls_total", len(batch))
    server.await_examined()
    return {"start": end - HOUR, "end": end}


def test_each_view_has_the_strict_policy_and_a_new_nonce(server):
    nonces = set()
    for path in VIEWS:
        reply = server.request(API, "GET", path)
        assert reply.status == 200 and reply.headers["content-type"].startswith("text/html"), path
        [nonce] = set(re.findall(r'nonce="([^"]*)"', reply.body.decode()))
        assert reply.headers["content-security-policy"] == POLICY.format(nonce)
        links = re.findall(r"""(?:src|href)=["'](?!data:)([^"']*)""", reply.body.decode())
        assert sorted(links) == ["assets/page.css", "assets/page.js"] and b"@import" not in reply.body
        nonces.add(nonce)
    assert len(nonces) == len(VIEWS)


@pytest.mark.parametrize("name", ASSETS)
def test_asset_has_its_type_and_is_not_sent_again_to_a_browser_that_has_it(server, name):
    reply = server.request(API, "GET", f"/assets/{name}")
    assert reply.status == 200 and reply.body and reply.headers["content-type"].startswith(ASSETS[name])
    assert (reply.headers["x-content-type-options"], reply.headers["cache-control"]) == ("nosniff", "no-cache")
    for tag, expected in ((reply.headers["etag"], (304, b"")), ('W/"older"', (200, reply.body))):
        again = server.request(API, "GET", f"/assets/{name}", headers={"If-None-Match": tag})
        assert (again.status, again.body) == expected


def test_unknown_asset_is_not_found(server):
    assert server.request(API, "GET", "/assets/other.js").status == 404


def test_settings_have_the_trace_url_and_the_metric_names(server):
    settings = server.api("status/web_ui")["data"]
    assert (settings["traceUrl"], settings["names"]["calls"]) == (TRACE_URL, "traces_span_metrics_calls_total")


@pytest.mark.parametrize("path", INVALID_REQUESTS)
def test_invalid_parameter_is_named(server, path):
    reply = server.request(API, "GET", f"/api/v1/{path}")
    assert (reply.status, reply.json()["errorType"]) == (400, "bad_data")
    assert f'"{INVALID_REQUESTS[path]}"' in reply.json()["error"]


def test_failing_service_comes_first_with_exact_counts_and_the_start_of_its_failures(server, hour):
    answer = server.api("services", **hour)["data"]
    found = [(row["service"], row["requests"], row["failures"], row["counts"]) for row in answer["services"]]
    assert found == [("shop", 3000, 104, [50] * 60), ("mail", 180, 0, [3] * 60)]
    [[change, *_], []] = (row["changes"] for row in answer["services"])
    assert (change["kind"], change["since"]) == ("failures", 1000 * (hour["end"] - 20 * MINUTE))
    assert [change["now"], change["usual"]] == pytest.approx([0.1, 0.002], rel=0.25)


def test_every_range_has_the_same_incident_and_its_id_finds_it(server, hour):
    def failures(path, start):
        found = server.api(path, start=start, end=hour["end"] - 5 * MINUTE)["data"]["incidents"]
        return [(incident["id"], incident["since"]) for incident in found]

    [(id_, since)] = failures("incidents", hour["start"])
    for minutes in (10, 60, 24 * 60):
        assert failures("services", hour["end"] - minutes * MINUTE) == [(id_, since)]
    assert server.api("incidents", id=id_)["data"]["changes"][0]["service"] == "shop"
    assert server.request(API, "GET", "/api/v1/incidents?id=other").status == 404


@pytest.mark.parametrize(
    "form, minutes, counts", [({}, 20, [100, 400, 2, 400]), ({"offset": "1h"}, 60, [104, 1200, 6, 1200])], ids=str
)
def test_cause_is_the_failing_operation_with_its_counts(server, hour, form, minutes, counts):
    [cause] = server.api("causes", service="shop", **hour, **form)["data"]["causes"]
    assert (cause["kind"], cause["labels"]) == ("failures", {"span_name": "pay"})
    assert cause["start"] == 1000 * (hour["end"] - minutes * MINUTE)
    assert [cause[name] for name in ("count", "requests", "earlierCount", "earlierRequests")] == counts


def test_match_can_exclude_the_failing_operation(server, hour):
    answer = server.api("causes", service="shop", match='{span_name!="pay"}', **hour)["data"]
    assert (answer["requests"], answer["causes"]) == (1800, [])


def test_ctl_explain_gives_the_same_answer_as_the_api(server, hour):
    start, end = (time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second)) for second in hour.values())
    explain = "explain", "--from", start, "--to", end
    assert server.ctl(*explain, "shop") == server.api("causes", service="shop", **hour)["data"]
    assert 'span_name="pay": 100 of 400 requests, compared with 2 of 400' in server.ctl_text(*explain, "shop")
    assert "Nothing" in server.ctl_text(*explain, "mail")
    assert "no requests" in server.ctl_text(*explain, "other")


def test_only_requests_with_max_age_share_an_answer(server):
    def evaluated_at(max_age=None, expr="time()"):
        headers = {} if max_age is None else {"Cache-Control": f"max-age={max_age}"}
        return server.request(API, "GET", f"/api/v1/query?query={expr}", headers=headers).json()["data"]["result"][0]

    plain = evaluated_at()
    eventually(lambda: evaluated_at() > plain)
    shared = evaluated_at(3600)
    assert shared > plain
    eventually(lambda: evaluated_at() > shared)
    assert evaluated_at(0) > shared and evaluated_at(3600, "(time())") > shared
    assert evaluated_at(3600) == shared
    eventually(lambda: evaluated_at(1) > shared)
