"""The time of PromQL queries and of label listings."""

import urllib.parse
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.company import clickhouse
from testing.benchmarks.company.run import SERVICE
from testing.benchmarks.promql import TIMEOUT_SECONDS, Query, milliseconds, p99
from testing.harness.client import CALLS, http_request
from testing.harness.ports import API
from testing.harness.traffic import HOUR

# The step of a graph over so many hours, in seconds.
STEPS = {1: 15, 6: 30, 24: 120}
# The share of VictoriaMetrics's time that a query by service may take.
SHARE = 1 / 5

FAILED, ONE_SERVICE = '{status_code="STATUS_CODE_ERROR"}', f'{{service_name="{SERVICE}"}}'


def rate(labels="service_name", selector=""):
    return f"sum by ({labels}) (rate({CALLS}{selector}[5m]))"


def graph(what, promql, hours):
    return Query(f"{what}, {hours} h", promql, hours * HOUR, STEPS[hours])


def request_rate(hours):
    return graph("request rate by service", rate(), hours)


def measure_rates(run):
    sides = run.core, run.victoria_metrics
    # VictoriaMetrics does not count the first sample of every new counter, so it may have a little less.
    ours, theirs = (sum(side.query(rate(), run.end).values()) for side in sides)
    run.verdicts.add(
        "both stores have the same spans", f"{ours:,.1f}/s", f"{theirs:,.1f}/s ± 2 %", abs(ours - theirs) <= 0.02 * ours
    )
    errors = [graph("error ratio by service", f"{rate(selector=FAILED)} / {rate()}", hours) for hours in STEPS]
    print_head("query, ms", "Tributary", "VictoriaMetrics")
    for query in [*map(request_rate, STEPS), *errors]:
        times = run.medians(*(partial(milliseconds, side, query.path(run.end)) for side in sides))
        print_row(query.what, *times)
        run.verdicts.add_time(query.what, *times, "VictoriaMetrics", SHARE)


def measure_p99(run):
    peer, core = run.clickhouse, run.core

    def compare(query, sql):
        ours = partial(milliseconds, core, query.path(run.end))
        times = run.medians(ours, partial(peer.milliseconds, sql(query.seconds, query.step)))
        print_row(query.what, *times)
        return times

    print_head("query, ms", "Tributary", "ClickHouse with sums by service")
    for hours in 1, 24:
        compare(request_rate(hours), clickhouse.rate_by_service)
        query = graph("p99 by service", p99(), hours)
        run.verdicts.add_time(query.what, *compare(query, clickhouse.p99_by_service), "ClickHouse")


def measure_others(run):
    """Queries that no aggregate serves, or that are small. They have no requirement."""
    sides = run.core, run.victoria_metrics
    of_calls = {
        "top 10 operations": f"topk(10, {rate('service_name, span_name')})",
        "request rate by service and version": rate("service_name, service_version"),
        "request rate of one service": rate(selector=ONE_SERVICE),
        "request rate of one service by operation": rate("span_name", ONE_SERVICE),
    }
    of_buckets = {
        "p99 of one service": p99(selector=ONE_SERVICE),
        "p99 of one service by operation": p99("span_name", ONE_SERVICE),
    }
    listings = {
        "names of metrics": ("label/__name__/values", {}),
        "names of labels": ("labels", {"match[]": CALLS}),
        "names of services": ("label/service_name/values", {"match[]": CALLS}),
        "operations of one service": ("label/span_name/values", {"match[]": CALLS + ONE_SERVICE}),
    }

    def compare(what, measure, path, sides):
        times = run.medians(*(partial(measure, side, path) for side in sides))
        print_row(what, *times, *["has no buckets"] * (2 - len(sides)))

    print_head("other request, ms", "Tributary", "VictoriaMetrics")
    compare("number of active label sets", milliseconds, Query("", f"count({CALLS})").path(run.end), sides)
    for hours in 1, 24:
        for what, promql in (of_calls | of_buckets).items():
            query = graph(what, promql, hours)
            compare(query.what, milliseconds, query.path(run.end), sides if what in of_calls else sides[:1])
        for what, (path, selector) in listings.items():
            form = urllib.parse.urlencode({**selector, "start": run.end - hours * HOUR, "end": run.end})
            compare(f"{what}, {hours} h", listing_milliseconds, f"/api/v1/{path}?{form}", sides)


def listing_milliseconds(client, path):
    reply = http_request(client.port(API), "GET", path, timeout=TIMEOUT_SECONDS)
    assert reply.status == 200 and reply.json()["data"], f"{path}: {reply}"
    return 1000 * reply.seconds
