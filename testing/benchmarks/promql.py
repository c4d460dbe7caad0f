"""The queries that benchmarks send."""

import urllib.parse
from dataclasses import dataclass

from testing.harness.client import LATENCY, http_request
from testing.harness.ports import API

TIMEOUT_SECONDS = 600


@dataclass(frozen=True)
class Query:
    what: str
    promql: str
    seconds: int = 0  # The length of the range, or 0 for an instant query.
    step: int = 15

    def path(self, end):
        """`nocache` keeps VictoriaMetrics from using its cache of results."""
        times = {"start": end - self.seconds, "end": end, "step": self.step} if self.seconds else {"time": end}
        form = urllib.parse.urlencode({"query": self.promql, **times, "nocache": 1})
        return f"/api/v1/{'query_range' if self.seconds else 'query'}?{form}"


def p99(labels="service_name", selector="", range="5m"):
    return f"histogram_quantile(0.99, sum by (le, {labels}) (rate({LATENCY}{selector}[{range}])))"


def milliseconds(client, path):
    """The time of a query, which must return series."""
    reply = http_request(client.port(API), "GET", path, timeout=TIMEOUT_SECONDS)
    assert reply.status == 200 and b'"metric"' in reply.body, f"{path}: {reply}"
    return 1000 * reply.seconds
