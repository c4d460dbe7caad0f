"""Rule files, their API and commands, and notifications to stand-ins for Alertmanagers. The tests run in order."""

import base64
import json
import signal
import socket
import ssl
import time
import urllib.parse

import pytest

from testing.harness import otlp, tools, write_file
from testing.harness.alerts import AlertRecorder, rule_group, seconds_of
from testing.harness.client import CALLS, http_request
from testing.harness.ports import API
from testing.harness.remote_write import write_samples
from testing.harness.server import quick
from testing.harness.waiting import eventually

SUMMARY = {"summary": "{{ $labels.tank }} is at {{ $value }}"}
HIGH = {"alert": "High", "expr": "level > 5", "for": "1s", "labels": {"team": "a"}, "annotations": SUMMARY}
LOW = {"alert": "Low", "expr": "level < 0", "labels": {"team": "b"}}
DOUBLED = {"record": "level:doubled", "expr": "2 * level"}
MAIN = {"groups": [rule_group("recorded", "1s", DOUBLED), rule_group("alerts", "1s", HIGH, LOW)]}
BROKEN = {"groups": [rule_group("bad", "1s", {"record": "fine", "expr": "1"}, {"alert": "Unfinished", "expr": "sum("})]}
PAST = json.dumps({"groups": [rule_group("past", "10s", {"record": "past:doubled", "expr": "2 * past"})]})


@pytest.fixture(scope="module")
def recorders(directory):
    """One Alertmanager without TLS, and one with it."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*tools.self_signed_certificate(directory))
    with AlertRecorder() as plain, AlertRecorder(tls) as secure:
        yield plain, secure


@pytest.fixture(scope="module")
def config(directory, recorders):
    files = {"main.yml": MAIN, "past.yml": PAST, "broken.yml": BROKEN, "password": "secret\n", "token": "token\n"}
    for name, content in files.items():
        write_file(directory, name, content)
    password = f"${{file:{directory}/password}}"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        alertmanagers = [
            {"url": f"http://127.0.0.1:{silent.getsockname()[1]}"},
            {"url": recorders[0].url, "basic_auth": {"username": "user", "password": password}},
            {
                "url": recorders[1].url,
                "headers": {"Authorization": f"Bearer ${{file:{directory}/token}}"},
                "tls": {"ca_file": directory / "certificate.pem"},
            },
        ]
        # With windows of 1 s, the 30 days of an error budget exceed the memory that one query may use.
        yield quick(edge={"window": "5s"}, rules={"files": [directory / "main*.yml"], "alertmanagers": alertmanagers})


@pytest.fixture(scope="module")
def firing(server, recorders):
    """The time at which the level rose, and the first notification that each Alertmanager received."""
    raised = set_level(server, 7)
    eventually(lambda: all(recorder.named("High") for recorder in recorders))
    return raised, [recorder.named("High")[0] for recorder in recorders]


def set_level(server, value):
    now = round(time.time(), 3)
    write_samples(server, [({"__name__": "level", "tank": "north"}, now, value)])
    return now


def rules(server, **filters):
    groups = server.api("rules", **{"file[]": server.directory / "main.yml"} | filters)["data"]["groups"]
    return [rule for group in groups for rule in group["rules"]]


def rule_names(server, **filters):
    return sorted(rule["name"] for rule in rules(server, **filters))


def applied_files(server):
    return {group["file"] for group in server.ctl("rule", "list")["groups"]}


def test_alert_arrives_with_credentials_although_a_third_alertmanager_never_answers(firing):
    raised, alerts = firing
    expected = ["Basic " + base64.b64encode(b"user:secret").decode(), "Bearer token"]
    assert [alert["credentials"] for alert in alerts] == expected
    for alert in alerts:
        assert alert["path"] == "/api/v2/alerts"
        assert alert["labels"] == {"alertname": "High", "tank": "north", "team": "a"}
        assert alert["annotations"] == {"summary": "north is at 7"}
        assert raised + 1 <= seconds_of(alert["startsAt"]) <= alert["at"] < seconds_of(alert["endsAt"]) - 120


def test_link_of_an_alert_opens_its_query_in_the_web_ui(firing):
    link = urllib.parse.urlsplit(firing[1][0]["generatorURL"])
    reply = http_request(link.port, "GET", f"{link.path}?{link.query}")
    assert reply.status == 200 and reply.headers["content-type"].startswith("text/html")
    assert urllib.parse.parse_qs(link.query)["g0.expr"] == ["level > 5"]


def test_api_lists_the_firing_alert_and_the_alertmanagers(server, config, firing):
    [alert] = [alert for alert in server.api("alerts")["data"]["alerts"] if alert["labels"]["alertname"] == "High"]
    assert (alert["state"], float(alert["value"])) == ("firing", 7)
    assert seconds_of(alert["activeAt"]) + 1 <= seconds_of(firing[1][0]["startsAt"])
    for excluded, alerts in (("false", [alert]), ("true", None)):
        [rule] = rules(server, **{"rule_name[]": "High", "exclude_alerts": excluded})
        assert (rule["state"], rule["health"], rule["duration"], rule["alerts"]) == ("firing", "ok", 1, alerts)
    expected = [{"url": manager["url"] + "/api/v2/alerts"} for manager in config["rules"]["alertmanagers"]]
    assert server.api("alertmanagers")["data"]["activeAlertmanagers"] == expected


@pytest.mark.parametrize(
    "filters, expected",
    [
        ({}, ["High", "Low", "level:doubled"]),
        ({"type": "alert"}, ["High", "Low"]),
        ({"type": "record"}, ["level:doubled"]),
        ({"rule_name[]": ["Low", "level:doubled"]}, ["Low", "level:doubled"]),
        ({"rule_group[]": "recorded"}, ["level:doubled"]),
        ({"match[]": '{team="b"}'}, ["Low"]),
        ({"match[]": ['{team="a"}', '{team="b"}']}, ["High", "Low"]),
        ({"file[]": "other.yml"}, []),
    ],
    ids=str,
)
def test_api_filters_rules_as_prometheus_does(server, filters, expected):
    assert rule_names(server, **filters) == expected


def test_api_returns_rule_groups_in_pages(server):
    pages = [server.api("rules", group_limit=2)["data"]]
    while token := pages[-1].get("groupNextToken"):
        pages.append(server.api("rules", group_limit=2, group_next_token=token)["data"])
    expected = [group["name"] for group in server.api("rules")["data"]["groups"]]
    assert len(pages[0]["groups"]) == 2 and [group["name"] for page in pages for group in page["groups"]] == expected


@pytest.mark.parametrize("form", ["type=other", "group_limit=0", "group_limit=1&group_next_token=none", "match[]=%7B"])
def test_api_refuses_an_invalid_filter(server, form):
    assert server.request(API, "GET", f"/api/v1/rules?{form}").status == 400


def test_resolved_alert_arrives_with_its_end_time(server, recorders, firing):
    def resolved():
        found = [[one for one in to.named("High") if seconds_of(one["endsAt"]) <= one["at"]] for to in recorders]
        return all(found) and found

    ended = set_level(server, 1)
    for alert, *_ in eventually(resolved):
        assert alert["startsAt"] == firing[1][0]["startsAt"] and seconds_of(alert["endsAt"]) >= ended


def test_reload_reads_the_files_again_but_keeps_the_rules_if_one_is_invalid(server):
    def write(name):
        rule = {"record": name, "expr": "vector(1)"}
        write_file(server.directory, "main.yml", {"groups": [rule_group("new", "1s", rule)]})

    write("after:signal")
    server.process.send_signal(signal.SIGHUP)
    eventually(lambda: rule_names(server) == ["after:signal"])
    write("after:post")
    assert server.request(API, "POST", "/-/reload").status == 200
    assert rule_names(server) == ["after:post"]

    write_file(server.directory, "main.yml", BROKEN)
    reply = server.request(API, "POST", "/-/reload")
    assert reply.status == 500 and b"Unfinished" in reply.body
    server.process.send_signal(signal.SIGHUP)
    now = time.time()
    eventually(lambda: server.query(f"timestamp(after:post) > {now}"))
    assert rule_names(server) == ["after:post"]


def test_rule_check_names_the_invalid_rule(server):
    assert "is valid" in server.ctl_text("rule", "check", "past.yml")
    assert "Unfinished" in server.ctl_refusal("rule", "check", "broken.yml")


@pytest.mark.parametrize("expected, fails", [(6, False), (7, True)])
def test_rule_test_compares_with_the_expected_samples(server, expected, fails):
    case = {"expr": "past:doubled", "eval_time": "2m", "exp_samples": [{"labels": "past:doubled", "value": expected}]}
    test = {"interval": "1m", "input_series": [{"series": "past", "values": "1 2 3"}], "promql_expr_test": [case]}
    write_file(server.directory, "test.yml", {"rule_files": ["past.yml"], "tests": [test]})
    done = server.run_ctl("rule", "test", "test.yml", fails=fails)
    assert "1 of 1" in done.stdout + done.stderr


def test_rule_apply_accepts_all_files_or_none(server):
    assert "Unfinished" in server.ctl_refusal("rule", "apply", "past.yml", "broken.yml")
    assert not applied_files(server) & {"past.yml", "broken.yml"}
    server.ctl_text("rule", "apply", "past.yml")
    assert "past.yml" in applied_files(server) and server.ctl_text("rule", "show", "past.yml") == PAST


def test_backfill_records_the_past_which_outlives_its_rule(server):
    start, steps = int(time.time()) // 10 * 10 - 210, range(1, 21)
    server.ctl_text("rule", "apply", "past.yml")
    write_samples(server, [({"__name__": "past"}, start + 10 * step, step) for step in steps])
    eventually(lambda: server.query("past == 20"))
    server.ctl_text("rule", "backfill", "--from", "10m", "--file", "past.yml", "--wait")
    server.ctl_text("rule", "delete", "past.yml")
    assert "past.yml" not in applied_files(server)
    [recorded] = server.raw_samples("past:doubled", start, start + 200).values()
    assert recorded == [(start + 10 * step, 2 * step) for step in steps]


def test_service_has_an_error_budget_from_its_first_spans_and_slo_apply_changes_it(server):
    def budget(target):
        [found] = [one for one in server.api("slos")["data"]["objectives"] if one["slo"] == "availability"] or [{}]
        assert [found.get(key) for key in ("service", "target", "requests", "bad")] == ["shop", target, 10, 1]
        return found

    otlp.send(server, otlp.spans(9, "shop", "buy") + otlp.spans(1, "shop", "buy", status=2))
    assert "availability: 99.9" in server.ctl_text("slo", "show")
    eventually(lambda: budget(99.9))
    text = "services:\n  shop: {availability: 50}\n"
    server.ctl_text("slo", "apply", write_file(server.directory, "slos.yml", text))
    server.ctl_refusal("slo", "apply", write_file(server.directory, "slos.yml", "availability: 101"))
    assert server.ctl_text("slo", "show") == text
    assert eventually(lambda: budget(50))["remaining"] == 4


def test_rule_shows_the_warning_of_its_query_with_its_cost_and_lag(server):
    def calls(name, minutes_ago):
        now = time.time_ns()
        return [otlp.Span("cart", name, now - minutes * 60 * 10**9) for minutes in minutes_ago]

    def warned():
        [group] = server.api("rules", **{"file[]": "difference.yml"})["data"]["groups"]
        assert group["rules"][0].get("warnings") and group["rules"][0]["results"] == 1
        return group

    # One series ends and another begins between the two times that the query compares.
    otlp.send(server, calls("old", range(150, 240)) + calls("new", range(15)))
    selector = CALLS + '{service_name="cart"}'
    difference = {"record": "calls:difference", "expr": f"sum({selector}) - sum({selector} offset 3h)"}
    plain = {"record": "plain", "expr": "vector(1)"}
    write_file(server.directory, "difference.yml", {"groups": [rule_group("calls", "1s", difference, plain)]})
    server.ctl_text("rule", "apply", "difference.yml")

    group = eventually(warned)
    rule, other = group["rules"]
    [warning] = [text for text in rule["warnings"] if "use increase(" in text]
    assert rule["health"] == "ok" and "warnings" not in other and group["lag"] >= 0

    line = f"Warning in the rule group calls of difference.yml: calls:difference: {warning}"
    assert line in server.ctl_text("rule", "list").splitlines()
    [listed] = [one for one in server.ctl("rule", "list")["groups"] if one["file"] == "difference.yml"]
    evaluation = listed["evaluations"][0]
    assert (evaluation["rule"], evaluation["results"]) == ("calls:difference", 1)
    assert warning in evaluation["warnings"] and evaluation["seconds"] > 0 and listed["lag_ms"] >= 0
