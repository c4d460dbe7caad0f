"""The page's side of the server: its files, what has changed and why, shared answers, and the incident of `--demo`."""
import json
import os
import re
import subprocess
import time

from lib import ANSWER_SECONDS, API, Server, default_binary, eventually, free_offset
from otlp import PROTOBUF, send, spans
from rules import ctl, write_file

MINUTE, HOUR = 60, 3600
VIEWS = ("/", "/service?name=shop", "/alerts", "/query?g0.expr=up", "/graph?g0.expr=up", "/cluster")
ASSETS = {"page.js": "text/javascript", "editor.js": "text/javascript", "page.css": "text/css", "licenses.txt": "text/plain"}
POLICY = ("default-src 'none'; script-src 'nonce-{0}'; style-src 'nonce-{0}'; connect-src 'self'; img-src data:; base-uri 'none'; "
          "form-action 'none'; frame-ancestors 'none'")  # fmt: skip
TRACE_URL = "http://localhost:16686/trace/{trace}?uiFind={span}"
# Each request, with the parameter that its error has to name.
BAD_REQUESTS = {
    "causes": "service",
    "causes?service=shop&offset=soon": "offset",
    "causes?service=shop&offset=10m": "offset",
    "causes?service=shop&start=yesterday": "start",
    "services?start=2000&end=1000": "end",
    "services?match=%7Bregion": "match",
    "services?match=up": "match",
    "services?match=%7Ble=%221%22%7D": "match",
}


def walk(report, directory):
    homes = [os.path.join(directory, name) for name in ("own", "demo")]
    for home in homes:
        os.mkdir(home)
    configuration = write_file(directory, "page.yaml", {"names": "otel", "page": {"trace_url": TRACE_URL}})
    with Server(homes[0], free_offset(), "--config", configuration) as server, Server(homes[1], free_offset(), "--demo") as demo:
        server.start()
        end = int(time.time()) // MINUTE * MINUTE - MINUTE
        send_incident(server, end)
        began = time.time()
        demo.start()
        files(report, server)
        trace_url(report, server, directory)
        bad_parameters(report, server)
        demo_incident(report, demo, began)
        incident(report, server, end)
        shared_answers(report, server)
        demo_restart(report, demo, began)


def files(report, server):
    with report.check("each view is the page, with the strict policy and a nonce of its own"):
        nonces = set()
        for path in VIEWS:
            reply = server.request(API, "GET", path)
            assert reply.status == 200 and reply.headers["content-type"].startswith("text/html"), f"{path}: {reply}"
            [nonce] = set(re.findall(r'nonce="([^"]*)"', reply.body.decode()))
            assert reply.headers["content-security-policy"] == POLICY.format(nonce), reply.headers
            links = re.findall(r'(?:src|href)="(?!data:)([^"]*)"', reply.body.decode())
            assert sorted(links) == ["assets/page.css", "assets/page.js"], links
            nonces.add(nonce)
        assert len(nonces) == len(VIEWS), nonces
    with report.check("assets have their type, and are not sent again to a browser that has them"):
        for name, kind in ASSETS.items():
            reply = server.request(API, "GET", f"/assets/{name}")
            assert reply.status == 200 and reply.body and reply.headers["content-type"].startswith(kind), f"{name}: {reply}"
            assert (reply.headers["x-content-type-options"], reply.headers["cache-control"]) == ("nosniff", "no-cache"), reply.headers
            for tag, expected in ((reply.headers["etag"], (304, b"")), ('W/"older"', (200, reply.body))):
                again = server.request(API, "GET", f"/assets/{name}", headers={"If-None-Match": tag})
                assert (again.status, again.body) == expected, f"{name} with {tag}: {again}"
        assert server.request(API, "GET", "/assets/other.js").status == 404


def trace_url(report, server, directory):
    with report.check("the page gets page.trace_url and the names in use"):
        settings = server.api("status/page")["data"]
        assert settings["traceUrl"] == TRACE_URL and settings["names"]["calls"] == "traces_span_metrics_calls_total", settings
    with report.check("page.trace_url has to be a web address with a place for the trace"):
        for url in ("javascript:alert('{trace}')", "//localhost/{trace}", "http://localhost:16686/trace/"):
            path = write_file(directory, "invalid.yaml", {"page": {"trace_url": url}})
            done = subprocess.run([default_binary(), "check", path], capture_output=True, text=True, timeout=20)
            assert done.returncode and "page.trace_url" in done.stdout + done.stderr, f"{url}: {done}"


def bad_parameters(report, server):
    with report.check("a bad parameter gets 400 and is named"):
        for path, parameter in BAD_REQUESTS.items():
            reply = server.request(API, "GET", f"/api/v1/{path}")
            assert reply.status == 400 and reply.json()["errorType"] == "bad_data", f"{path}: {reply}"
            assert f'"{parameter}"' in reply.json()["error"], f"{path}: {reply}"


def send_incident(server, end):
    """Two hours in which `pay` has 20 requests a minute. One of them fails every ten minutes, and in the last 20 minutes five of them."""
    batch = []
    for age in range(120):
        end_ns, failures = (end - age * MINUTE - 30) * 10**9, 5 if age < 20 else int(age % 10 == 0)
        batch += spans(failures, "shop", "pay", end_ns, status=2) + spans(20 - failures, "shop", "pay", end_ns)
        batch += spans(30, "shop", "browse", end_ns) + spans(3, "mail", "send", end_ns)
    send(server, batch, PROTOBUF)


def incident(report, server, end):
    hour, since_ms = {"start": end - HOUR, "end": end}, 1000 * (end - 20 * MINUTE)
    with report.check("services: exact counts, and the failing service first, with the time since when it fails"):
        def complete():
            answer = server.api("services", **hour)["data"]
            found = [(row["service"], row["requests"], row["failures"], row["counts"]) for row in answer["services"]]
            assert found == [("shop", 3000, 104, [50] * 60), ("mail", 180, 0, [3] * 60)] and answer["offset"] == 1000 * HOUR, answer
            return answer["services"]

        shop, mail = eventually(ANSWER_SECONDS, complete)
        [change] = shop["changes"]
        found = [change[name] for name in ("kind", "since", "until", "now", "usual")]
        assert found == ["failures", since_ms, None, 0.1, 0.002] and not mail["changes"], (shop, mail)
    with report.check("causes: the operation, with the counts since the change began, or with those of the whole range"):
        for form, expected in (({}, [since_ms, 100, 400, 2, 400]), ({"offset": "1h"}, [1000 * hour["start"], 104, 1200, 6, 1200])):
            [cause] = server.api("causes", service="shop", **hour, **form)["data"]["causes"]
            assert (cause["kind"], cause["labels"]) == ("failures", {"span_name": "pay"}), cause
            assert [cause[name] for name in ("start", "count", "requests", "earlierCount", "earlierRequests")] == expected, cause
    with report.check("match leaves the failing operation out"):
        answer = server.api("causes", service="shop", match='{span_name!="pay"}', **hour)["data"]
        assert (answer["requests"], answer["causes"]) == (1800, []), answer
    with report.check("ctl explain gives the same answer, as text and as JSON"):
        def explain(service, *more):
            first, last = (time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second)) for second in hour.values())
            return ctl(server, "explain", service, "--from", first, "--to", last, *more)

        assert json.loads(explain("shop", "-o", "json")) == server.api("causes", service="shop", **hour)["data"]
        texts = {"shop": 'span_name="pay": 100 of 400 requests, before 2 of 400', "mail": "Nothing", "other": "no spans"}
        for service, expected in texts.items():
            assert expected in (text := explain(service)), text


def shared_answers(report, server):
    with report.check("requests with max-age share an answer, and others get a new one"):
        def evaluated_at(headers, expression="time()"):
            time.sleep(0.01)
            return server.request(API, "GET", f"/api/v1/query?query={expression}", headers=headers).json()["data"]["result"][0]

        shared = {"Cache-Control": "max-age=60"}
        plain, first = evaluated_at({}), evaluated_at(shared)
        assert plain < first < evaluated_at({}) < evaluated_at({"Cache-Control": "max-age=0"})
        assert evaluated_at(shared) == first
        assert evaluated_at(shared, "(time())") > first
        time.sleep(1)
        assert evaluated_at({"Cache-Control": "max-age=1"}) > first


def demo_incident(report, demo, began):
    with report.check("--demo begins with the past hour, and payment's new version is named as the cause") as note:
        def complete():
            for region in ("eu-west-1", "us-east-1"):
                rows = demo.api("services", match=f'{{region="{region}"}}')["data"]["services"]
                assert len(rows) == 10 and all(all(row["counts"][1:-1]) for row in rows), f"{region} lacks some minutes"
            return {row["service"]: row for row in demo.api("services")["data"]["services"]}

        services = eventually(2 * ANSWER_SECONDS, complete, every=0.3)
        note.say(f"after {time.time() - began:.1f} s")
        ages = {change["kind"]: began - change["since"] / 1000 for change in services["payment"]["changes"]}
        assert ages.keys() == {"failures", "slow"} and all(abs(age - 20 * MINUTE) < 3 * MINUTE for age in ages.values()), ages
        causes = demo.api("causes", service="payment")["data"]["causes"]
        expected = {"span_name": "Payment/Charge", "region": "eu-west-1", "service_version": "2.4.0"}
        assert [cause["labels"] | cause["implied"] for cause in causes] == [expected] * 2, causes


def demo_restart(report, demo, began):
    with report.check("--demo: a restart adds no second copy of the past") as note:
        past = (began - 2 * HOUR, began - 5 * MINUTE)
        before, accepted = requests(demo, *past), "tributary_edge_spans_accepted_total"
        assert demo.stop()[1] == 0
        demo.start()
        time.sleep(2)
        # A copy would be accepted at once, but could be read only some seconds later.
        added = demo.counters(accepted)
        note.say(f"{added:,.0f} spans are added to {before:,.0f}")
        assert 0 < added < before / 100 and requests(demo, *past) == before


def requests(server, start, end):
    """The spans of all services, in whole steps that cover the range."""
    return sum(row["requests"] for row in server.api("services", start=start, end=end)["data"]["services"])
