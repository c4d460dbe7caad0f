"""HTTP requests and PromQL queries."""

import contextlib
import copy
import http.client
import json
import re
import time
import urllib.parse
from dataclasses import dataclass

from testing.harness.ports import API, SELF_METRICS
from testing.harness.waiting import DEADLINE_SECONDS, eventually

CALLS = "llm_traces_span_metrics_calls_total"
LATENCY = "llm_traces_span_metrics_latency_bucket"
NATIVE_LATENCY = "llm_traces_span_metrics_latency_seconds"


class Client:
    """A client of the node at this host and port offset."""

    def __init__(self, offset=0, host="127.0.0.1"):
        self.offset, self.host, self.tls, self.headers = offset, host, None, {}

    def with_key(self, key, tls):
        """A client of the same node that sends this API key."""
        return self.with_headers({"Authorization": f"Bearer {key}"}, tls)

    def with_headers(self, headers, tls):
        client = copy.copy(self)
        client.tls, client.headers = tls, headers
        return client

    def port(self, standard):
        return standard + self.offset

    def url(self, path="", port=API):
        return f"{'https' if self.tls else 'http'}://{self.host}:{self.port(port)}{path}"

    def request(self, port, method, path, body=None, headers=None):
        headers = self.headers | (headers or {})
        return http_request(self.port(port), method, path, body, headers, self.host, tls=self.tls)

    def is_up(self, path="/-/ready", port=API):
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.request(port, "GET", path).status == 200
        return False

    def post_form(self, path, form):
        """Posts a form to /api/v1/PATH, and returns the reply whatever its status is."""
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        return self.request(API, "POST", f"/api/v1/{path}", urllib.parse.urlencode(form), headers)

    def api(self, path, port=API, **form):
        """The whole JSON answer to GET /api/v1/PATH, which must succeed."""
        reply = self.request(port, "GET", f"/api/v1/{path}?{urllib.parse.urlencode(form, doseq=True)}")
        assert reply.status == 200, f"{path} {form}: {reply}"
        answer = reply.json()
        assert answer["status"] == "success"
        return answer

    def query(self, expr, time=None):
        """The result of an instant query, as {labels: value}."""
        data = self.api("query", query=expr, **({"time": time} if time else {}))["data"]
        if data["resultType"] == "scalar":
            return {(): float(data["result"][1])}
        return {labels(series["metric"]): float(series["value"][1]) for series in data["result"]}

    def query_range(self, expr, start, end, step):
        """The result of a range query, as {labels: [(seconds, value)]}."""
        return _matrix(self.api("query_range", query=expr, start=start, end=end, step=step))

    def raw_samples(self, selector, start, end):
        """The stored samples after `start` and up to `end`, as {labels: [(seconds, value)]}."""
        return _matrix(self.api("query", query=f"{selector}[{end - start}s]", time=end))

    def await_total(self, expr, expected, time=None, seconds=DEADLINE_SECONDS):
        """Waits until the values of a query add up to `expected`, and returns its result."""

        def probe():
            answer = self.query(expr, time)
            assert total(answer) == expected, expr
            return [answer]

        return eventually(probe, seconds)[0]

    def await_examined(self, seconds=3 * DEADLINE_SECONDS):
        """Waits until the shards' spans were examined for incidents, except the last minutes' and a few late ones."""
        began_ms = 1000 * time.time()

        def is_examined():
            examination = self.api("incidents")["data"]["examination"]
            return (examination["checkedAt"] or 0) > began_ms and not examination["pending"]

        eventually(is_examined, seconds, every=0.5)

    def self_metrics(self):
        return self.request(SELF_METRICS, "GET", "/metrics").body.decode()

    def counters(self, pattern):
        """The sum of all self-metrics whose name matches a regular expression."""
        found = re.findall(r"^([A-Za-z_:][\w:]*)(?:\{.*\})? (\S+)(?: \d+)?$", self.self_metrics(), re.M)
        return sum(float(value) for name, value in found if re.search(pattern, name))

    def counters_by(self, metric, label):
        """The values of one self-metric, as {value of the label: value}."""
        found = re.findall(rf'^{metric}\{{.*{label}="(.*?)".*\}} (\S+)$', self.self_metrics(), re.M)
        return {key: float(value) for key, value in found}

    @contextlib.contextmanager
    def counters_rise(self, pattern, least=1):
        """Asserts that the block raises the sum of the matching self-metrics by at least `least`."""
        before = self.counters(pattern)
        yield
        assert self.counters(pattern) - before >= least, f"the counters {pattern} did not rise by {least}"


@dataclass(repr=False)
class Reply:
    status: int
    headers: dict
    body: bytes
    seconds: float

    def json(self):
        return json.loads(self.body)

    def __repr__(self):
        return f"{self.status} {self.body[:300]!r}"


def http_request(port, method, path, body=None, headers=None, host="127.0.0.1", timeout=DEADLINE_SECONDS, tls=None):
    began = time.monotonic()
    if tls:
        connection = http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
    else:
        connection = http.client.HTTPConnection(host, port, timeout=timeout)
    with contextlib.closing(connection):
        connection.request(method, path, body=body, headers=headers or {})
        answer = connection.getresponse()
        headers = {name.lower(): answer.getheader(name) for name in answer.headers}
        return Reply(answer.status, headers, answer.read(), time.monotonic() - began)


def labels(metric):
    """The labels of a series as a sorted tuple of pairs, which can be the key of a dictionary."""
    return tuple(sorted(metric.items()))


def total(answer):
    return sum(answer.values())


def by_label(answer, name):
    """The result of a query as {value of one label: value}. No two series may have the same value of that label."""
    found = {dict(series).get(name): value for series, value in answer.items()}
    assert len(found) == len(answer), f"several series have the same {name}: {answer}"
    return found


def _matrix(answer):
    result = answer["data"]["result"]
    return {labels(series["metric"]): [(at, float(value)) for at, value in series["values"]] for series in result}
