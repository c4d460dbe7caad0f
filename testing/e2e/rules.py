"""Rule files, their API and commands, and notifications to servers that stand in for Alertmanagers."""
import base64
import datetime
import http.server
import json
import os
import signal
import socket
import ssl
import struct
import subprocess
import threading
import time
import urllib.parse

import lib
import otlp
from fleet import ADMIN


def group(name, interval, *rules):
    return {"name": name, "interval": interval, "rules": rules}


RECORDED = group("recorded", "1s", {"record": "level:doubled", "expr": "2 * level"})
HIGH = {"alert": "High", "expr": "level > 5", "for": "1s", "labels": {"team": "a"}, "annotations": {"summary": "{{ $labels.tank }} is at {{ $value }}"}}
ALERTS = group("alerts", "1s", HIGH, {"alert": "Low", "expr": "level < 0", "labels": {"team": "b"}})
MISTAKES = {"groups": [group("mistakes", "1s", {"record": "fine", "expr": "1"}, {"alert": "Unfinished", "expr": "sum("})]}


def walk(report, directory):
    certificate, key = (os.path.join(directory, name) for name in ("certificate.pem", "key.pem"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=alerts",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-out", certificate, "-keyout", key],
                   check=True, capture_output=True)  # fmt: skip
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    plain, secure, silent = Recorder(), Recorder(tls), socket.create_server(("127.0.0.1", 0))
    managers = [
        {"url": f"http://127.0.0.1:{silent.getsockname()[1]}"},
        {"url": plain.url, "username": "ada", "password_file": write_file(directory, "password", "secret\n")},
        {"url": secure.url, "token_file": write_file(directory, "token", "token\n"), "ca_file": certificate},
    ]
    file = write_file(directory, "main.yml", {"groups": [RECORDED, ALERTS]})
    config = write_file(directory, "config.yaml", {"rules": {"files": [os.path.join(directory, "main*.yml")], "alertmanagers": managers}})
    with silent, lib.Server(directory, lib.free_offset(), "--config", config) as server:
        server.start()
        otlp.send(server, otlp.spans(9, "shop", "buy") + otlp.spans(1, "shop", "buy", status=2))
        check_alert(report, server, file, managers, plain, secure)
        check_reload(report, server, file)
        check_commands(report, server)
        check_objectives(report, server)


def ctl(server, *arguments, fails=False):
    """Runs a command in the server's folder, and returns all that it prints."""
    environment = os.environ | {"TRIBUTARY_ADDRESS": f"localhost:{server.port(ADMIN)}", "TRIBUTARY_DATA": server.data}
    done = subprocess.run([os.path.abspath(server.binary), "ctl", *arguments], cwd=server.directory, env=environment,
                          capture_output=True, text=True, timeout=60)  # fmt: skip
    assert bool(done.returncode) == fails, f"ctl {' '.join(arguments)} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def names(server, file, **filters):
    return [rule["name"] for one in server.api("rules", **{"file[]": file}, **filters)["data"]["groups"] for rule in one["rules"]]


def set_level(server, value):
    now = round(time.time(), 3)
    write_samples(server.port(lib.API), [({"__name__": "level", "tank": "north"}, now, value)])
    return now


def check_alert(report, server, file, managers, plain, secure):
    with report.check("an alert arrives over HTTP with a password and over HTTPS with a token, while a third Alertmanager never answers"):
        raised = set_level(server, 7)
        basic, bearer = (lib.eventually(30, lambda: recorder.named("High") or None)[0] for recorder in (plain, secure))
        assert basic["credentials"] == "Basic " + base64.b64encode(b"ada:secret").decode() and bearer["credentials"] == "Bearer token"
        for alert in (basic, bearer):
            assert alert["path"] == "/api/v2/alerts" and alert["labels"] == {"alertname": "High", "tank": "north", "team": "a"}, alert
            assert alert["annotations"] == {"summary": "north is at 7"}, alert
            assert raised + 1 <= seconds_of(alert["startsAt"]) <= alert["at"] < seconds_of(alert["endsAt"]) - 120, alert

    with report.check("the alert's link opens the page with its query"):
        link = urllib.parse.urlsplit(basic["generatorURL"])
        page = lib.http_request(link.port, "GET", f"{link.path}?{link.query}")
        assert page.status == 200 and page.headers["content-type"].startswith("text/html"), page
        assert urllib.parse.parse_qs(link.query)["g0.expr"] == ["level > 5"], link

    with report.check("the API lists alerts, Alertmanagers and rules, with the filters and pages of Prometheus"):
        [alert] = [alert for alert in server.api("alerts")["data"]["alerts"] if alert["labels"]["alertname"] == "High"]
        assert alert["state"] == "firing" and float(alert["value"]) == 7, alert
        assert seconds_of(alert["activeAt"]) + 1 <= seconds_of(basic["startsAt"]), (alert, basic)
        active = server.api("alertmanagers")["data"]["activeAlertmanagers"]
        assert active == [{"url": manager["url"] + "/api/v2/alerts"} for manager in managers], active
        for filters, expected in [
            ({}, ["High", "Low", "level:doubled"]), ({"type": "alert"}, ["High", "Low"]), ({"type": "record"}, ["level:doubled"]),
            ({"rule_name[]": ["Low", "level:doubled"]}, ["Low", "level:doubled"]), ({"rule_group[]": "recorded"}, ["level:doubled"]),
            ({"match[]": '{team="b"}'}, ["Low"]), ({"match[]": ['{team="a"}', '{team="b"}']}, ["High", "Low"]),
        ]:  # fmt: skip
            assert sorted(names(server, file, **filters)) == expected, (filters, names(server, file, **filters))
        assert names(server, "other.yml") == []
        for excluded, alerts in (("false", [alert]), ("true", None)):
            [rule] = server.api("rules", **{"rule_name[]": "High", "exclude_alerts": excluded})["data"]["groups"][0]["rules"]
            assert (rule["state"], rule["health"], rule["duration"], rule["alerts"]) == ("firing", "ok", 1, alerts), rule
        pages = [server.api("rules", group_limit=2)["data"]]
        while token := pages[-1].get("groupNextToken"):
            pages.append(server.api("rules", group_limit=2, group_next_token=token)["data"])
        every = [one["name"] for one in server.api("rules")["data"]["groups"]]
        assert len(pages[0]["groups"]) == 2 and [one["name"] for page in pages for one in page["groups"]] == every, pages
        for wrong in ("type=other", "group_limit=0", "group_limit=1&group_next_token=none", "match[]=%7B"):
            assert server.request(lib.API, "GET", f"/api/v1/rules?{wrong}").status == 400, wrong

    with report.check("a resolved alert arrives with the time of its end"):
        ended = set_level(server, 1)
        for recorder in (plain, secure):
            last = lib.eventually(30, lambda: next((one for one in recorder.named("High") if seconds_of(one["endsAt"]) <= one["at"]), None))
            assert last["startsAt"] == basic["startsAt"] and seconds_of(last["endsAt"]) >= ended, last


def check_reload(report, server, file):
    def write(name):
        write_file(server.directory, "main.yml", {"groups": [group("new", "1s", {"record": name, "expr": "vector(1)"})]})

    with report.check("SIGHUP and /-/reload read the files again, and a file with a mistake leaves the earlier rules"):
        write("after:signal")
        server.process.send_signal(signal.SIGHUP)
        lib.eventually(30, lambda: names(server, file) == ["after:signal"] or None)
        write("after:post")
        assert server.request(lib.API, "POST", "/-/reload").status == 200
        assert names(server, file) == ["after:post"]
        write_file(server.directory, "main.yml", MISTAKES)
        reply = server.request(lib.API, "POST", "/-/reload")
        assert reply.status == 500 and b"Unfinished" in reply.body, reply
        server.process.send_signal(signal.SIGHUP)
        now = time.time()
        lib.eventually(30, lambda: server.query(f"timestamp(after:post) > {now}") or None)
        assert names(server, file) == ["after:post"]


def check_commands(report, server):
    text = json.dumps({"groups": [group("past", "10s", {"record": "past:doubled", "expr": "2 * past"})]})
    write_file(server.directory, "past.yml", text)
    write_file(server.directory, "mistakes.yml", MISTAKES)

    def files():
        return {one["file"] for one in json.loads(ctl(server, "rule", "list", "-o", "json"))["groups"]}

    with report.check("rule check and rule test accept what is right, and name what is wrong"):
        assert "is valid" in ctl(server, "rule", "check", "past.yml")
        assert "Unfinished" in ctl(server, "rule", "check", "mistakes.yml", fails=True)
        for value in (6, 7):
            case = {"expr": "past:doubled", "eval_time": "2m", "exp_samples": [{"labels": "past:doubled", "value": value}]}
            test = {"interval": "1m", "input_series": [{"series": "past", "values": "1 2 3"}], "promql_expr_test": [case]}
            write_file(server.directory, "test.yml", {"rule_files": ["past.yml"], "tests": [test]})
            assert "1 of 1" in ctl(server, "rule", "test", "test.yml", fails=value != 6)

    with report.check("rule apply takes all files or none, and rule list and rule show return them"):
        assert "Unfinished" in ctl(server, "rule", "apply", "past.yml", "mistakes.yml", fails=True)
        assert not files() & {"past.yml", "mistakes.yml"}
        ctl(server, "rule", "apply", "past.yml")
        assert "past.yml" in files() and ctl(server, "rule", "show", "past.yml") == text

    with report.check("rule backfill records the past, which stays after rule delete"):
        start = int(time.time()) // 10 * 10 - 300
        write_samples(server.port(lib.API), [({"__name__": "past"}, start + 10 * step, step) for step in range(1, 21)])
        lib.eventually(30, lambda: server.query("past == 20") or None)
        ctl(server, "rule", "backfill", "--from", "10m", "--file", "past.yml", "--wait")
        ctl(server, "rule", "delete", "past.yml")
        assert "past.yml" not in files()
        [recorded] = raw_samples(server.port(lib.API), "past:doubled", start, start + 200).values()
        assert recorded == [(start + 10 * step, 2 * step) for step in range(1, 21)], recorded


def check_objectives(report, server):
    def budget(target):
        found = [one for one in server.api("slos")["data"]["objectives"] if (one["service"], one["slo"]) == ("shop", "availability")]
        assert [(one["target"], one["requests"], one["bad"]) for one in found] == [(target, 10, 1)], found
        return found[0]

    with report.check("a service has an error budget from its first spans on, and slo apply changes it"):
        assert "availability: 99.9" in ctl(server, "slo", "show")
        lib.eventually(30, lambda: budget(99.9), every=0.5)
        text = "services:\n  shop: {availability: 50}\n"
        ctl(server, "slo", "apply", write_file(server.directory, "objectives.yml", text))
        ctl(server, "slo", "apply", write_file(server.directory, "objectives.yml", "availability: 101"), fails=True)
        assert ctl(server, "slo", "show") == text
        assert lib.eventually(30, lambda: budget(50))["remaining"] == 4


class Recorder(http.server.ThreadingHTTPServer):
    """Keeps the alerts that are posted to it, as to an Alertmanager or to a webhook. Each gets the fields `at`, `path` and `credentials`."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), RecordingHandler)
        self.alerts, self.status = [], 200
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def named(self, name):
        return [alert for alert in self.alerts if alert["labels"]["alertname"] == name]

    def handle_error(self, *_):
        """Senders are killed in the middle of a request."""


class RecordingHandler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        received = {"at": time.time(), "path": self.path, "credentials": self.headers["Authorization"]}
        self.server.alerts += [alert | received for alert in (body["alerts"] if isinstance(body, dict) else body)]
        self.send_response(self.server.status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def write_file(directory, name, content):
    path = os.path.join(directory, name)
    with open(path, "w") as file:
        file.write(content if isinstance(content, str) else json.dumps(content, indent=1))  # JSON is YAML
    return path


def write_samples(port, samples):
    """Sends (labels, seconds, value) by remote write, as a snappy block of one literal."""
    def series(labels, at, value):
        pairs = b"".join(otlp.field(1, otlp.field(1, name) + otlp.field(2, text)) for name, text in sorted(labels.items()))
        return otlp.field(1, pairs + otlp.field(2, b"\x09" + struct.pack("<d", value) + otlp.number(2, round(at * 1000))))

    message = b"".join(series(*sample) for sample in samples)
    block = otlp.varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message
    reply = lib.http_request(port, "POST", "/api/v1/write", block, {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"})
    assert reply.status == 204, f"samples were not taken: {reply}"


def raw_samples(port, selector, start, end):
    """{labels: [(seconds, value)]} of the stored samples after `start`, up to `end`."""
    form = urllib.parse.urlencode({"query": f"{selector}[{end - start}s]", "time": end})
    found = lib.http_request(port, "GET", f"/api/v1/query?{form}").json()["data"]["result"]
    return {lib.labels(series["metric"]): [(at, float(value)) for at, value in series["values"]] for series in found}


def seconds_of(text):
    return datetime.datetime.fromisoformat(text).timestamp()
