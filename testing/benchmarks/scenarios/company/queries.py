"""The time of PromQL queries and of label listings."""

import urllib.parse
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.promql import TIMEOUT_SECONDS, Query, milliseconds, p99
from testing.benchmarks.scenarios.company import clickhouse
from testing.benchmarks.scenarios.company.run import SERVICE
from testing.harness.client import CALLS, http_request
from testing.harness.ports import API
from testing.harness.traffic import HOUR

# The step of a graph over so many hours, in seconds.
STEPS = {1: 15, 6: 30, 24: 120}

FAILED, ONE_SERVICE = '{status_code="STATUS_CODE_ERROR"}', f'{{service_name="{SERVICE}"}}'


def rate(labels="service_name", selector=""):
    return f"sum by ({labels}) (rate({CALLS}{selector}[5m]))"


# The queries that no aggregate serves or that are small, each in PromQL and as a function that returns its SQL.
OF_CALLS = {
    "top 10 operations": (
        f"topk(10, {rate('service_name, span_name')})",
        partial(clickhouse.rate, by="service, operation", top=10),
    ),
    "request rate by service and version": (
        rate("service_name, service_version"),
        partial(clickhouse.rate, by="service, version"),
    ),
    "request rate of one service": (rate(selector=ONE_SERVICE), partial(clickhouse.rate, service=SERVICE)),
    "request rate of one service by operation": (
        rate("span_name", ONE_SERVICE),
        partial(clickhouse.rate, by="operation", service=SERVICE),
    ),
}
OF_BUCKETS = {
    "p99 of one service": (p99(selector=ONE_SERVICE), partial(clickhouse.p99, service=SERVICE)),
    "p99 of one service by operation": (
        p99("span_name", ONE_SERVICE),
        partial(clickhouse.p99, by="operation", service=SERVICE),
    ),
}
LISTINGS = {
    "names of metrics": ("label/__name__/values", {}),
    "names of labels": ("labels", {"match[]": CALLS}),
    "names of services": ("label/service_name/values", {"match[]": CALLS}),
    "operations of one service": ("label/span_name/values", {"match[]": CALLS + ONE_SERVICE}),
}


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
        run.verdicts.add_comparison(query.what, *times, "VictoriaMetrics", run.data_set.goals.rate_share)


def measure_p99(run):
    compare = partial(compare_with_clickhouse, run, run.core, run.clickhouse)
    print_head("query, ms", "Tributary", "ClickHouse with sums by service")
    for hours in 1, 24:
        compare(request_rate(hours), clickhouse.rate)
        query = graph("p99 by service", p99(), hours)
        run.verdicts.add_comparison(query.what, *compare(query, clickhouse.p99), "ClickHouse")


def measure_label_sets(run):
    """The queries of `measure_others` beside ClickHouse. They have no requirement."""
    compare = partial(compare_with_clickhouse, run, run.core, run.clickhouse_label_sets)
    print_head("query, ms", "Tributary", "ClickHouse with label sets")
    for hours in 1, 24:
        for what, (promql, sql) in (OF_CALLS | OF_BUCKETS).items():
            compare(graph(what, promql, hours), sql)


def compare_with_clickhouse(run, core, peer, query, sql):
    ours = partial(milliseconds, core, query.path(run.end))
    times = run.medians(ours, partial(peer.milliseconds, sql(query.seconds, query.step)))
    print_row(query.what, *times)
    return times


def measure_others(run):
    """Queries that no aggregate serves, or that are small, and the p99 where VictoriaMetrics has buckets."""
    sides = run.core, run.victoria_metrics

    def compare(what, measure, path):
        times = run.medians(*(partial(measure, side, path) for side in sides))
        print_row(what, *times)
        run.verdicts.add_comparison(what, *times, "VictoriaMetrics")

    print_head("other request, ms", "Tributary", "VictoriaMetrics")
    compare("number of active label sets", milliseconds, Query("", f"count({CALLS})").path(run.end))
    queries = [graph(what, promql, hours) for hours in (1, 24) for what, (promql, _) in OF_CALLS.items()]
    queries += [graph(what, promql, 1) for what, (promql, _) in OF_BUCKETS.items()]
    for query in [*queries, graph("p99 by service", p99(), 1)]:
        compare(query.what, milliseconds, query.path(run.end))
    for hours in 1, 24:
        for what, (path, selector) in LISTINGS.items():
            form = urllib.parse.urlencode({**selector, "start": run.end - hours * HOUR, "end": run.end})
            compare(f"{what}, {hours} h", listing_milliseconds, f"/api/v1/{path}?{form}")


def listing_milliseconds(client, path):
    reply = http_request(client.port(API), "GET", path, timeout=TIMEOUT_SECONDS)
    assert reply.status == 200 and reply.json()["data"], f"{path}: {reply}"
    return 1000 * reply.seconds
