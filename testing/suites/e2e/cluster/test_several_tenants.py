"""A query over the tenants `a|b` has the result of the tenant `all`, which has got the data of both.

The tenant `coarse` has the data of `b`, but other histogram bounds.
"""

import itertools
import random
import time

import pytest

from testing.harness import answers, otlp, remote_write
from testing.harness.client import CALLS, LATENCY, NATIVE_LATENCY, by_label, labels
from testing.harness.ports import API

TENANT = "__tenant_id__"
STEP, STEPS = 20, 12
RECEIVERS = {"a": ("a", "all"), "b": ("b", "coarse", "all")}
# Both tenants have series with this span name and equal labels, which the tenant `all` can only have as their sum.
SHARED = "shared"
DISTINCT = f'{{span_name!="{SHARED}"}}'
FINE_HISTOGRAMS = (
    f"sum by (le, service_name) (rate({LATENCY}[1m]))",
    f"sum without (span_name, {TENANT}) (increase({LATENCY}[2m]))",
    f"sum(rate({NATIVE_LATENCY}[1m]))",
)


@pytest.fixture(scope="module")
def over(exposed):
    """A function that returns a client for a value of the header X-Scope-OrgID."""
    for name in ("a", "b", "all"):
        exposed.apply_tenant(name)
    exposed.apply_tenant("coarse", metrics={"histogram": {"bounds": ["7ms", "70ms", "700ms"]}})
    key, tls = exposed.create_key("every", "--tenant=a,b,coarse,all", "--scope=write,read"), exposed.tls()
    return lambda names, **more: exposed.cores[0].with_headers({"X-API-Key": key, "X-Scope-OrgID": names} | more, tls)


@pytest.fixture(scope="module")
def period(over):
    """Sends spans and samples, and returns the start and the end of their period."""
    draw, end = random.Random(1), int(time.time()) // STEP * STEP
    times, sent = range(end - STEP * STEPS, end, STEP), dict.fromkeys(("a", "b", "coarse", "all"), 0)
    sent_samples = dict.fromkeys(sent, 0)
    # The tenants differ in their number of series and in their latencies, so a mean of their results would be wrong.
    for size, (owner, receivers) in enumerate(RECEIVERS.items(), 2):
        own = [(service, f"{owner}-{n}") for service in ("web", "cart", f"only-{owner}") for n in range(size)]
        spans = [
            otlp.Span(service, name, at * 10**9, int(10 ** draw.uniform(4 + size, 6.5 + size)))
            for service, name in [*own, ("web", SHARED)]
            for at in times
            for _ in range(draw.randint(1, 6))
        ]
        written = b""
        for service, name in own:
            series = {"__name__": "written_total", "service_name": service, "span_name": name, f"of_{owner}": "yes"}
            slope = draw.uniform(1, 100)
            samples = [(1000 * at, slope * step**2) for step, at in enumerate(times, 1)]
            written += remote_write.series(series, samples, [(*samples[-1], {"trace_id": name})])
        for tenant in receivers:
            otlp.send(over(tenant), spans, otlp.PROTOBUF)
            assert remote_write.post(over(tenant), written).status == 204
            sent[tenant] += len(spans)
            sent_samples[tenant] += len(own) * STEPS
    for tenant, count in sent.items():
        over(tenant).await_total(CALLS, count, end)
        over(tenant).await_total("count_over_time(written_total[1h])", sent_samples[tenant], end)
    return times[0], end


def result(client, expr, period):
    """The points of a range query, and of an instant query between two of its steps."""
    return answers.over_range(client, expr, *period, STEP) | answers.instant(client, expr, period[1] - STEP // 2)


def results_with_tenant_labels(over, read):
    """The results of `a` and of `b`, each with its tenant as a label."""
    return {
        (labels(dict(series) | {TENANT: tenant}), at): value
        for tenant in "ab"
        for (series, at), value in read(over(tenant)).items()
    }


@pytest.mark.parametrize("metric", [CALLS, "written_total"])
@pytest.mark.parametrize(
    "function, grouping",
    [
        ("{}", "by (service_name)"),
        ("rate({}[1m])", f"without (span_name, of_a, of_b, {TENANT})"),
        ("increase({}[2m])", ""),
    ],
)
def test_aggregations_equal_those_of_one_tenant_with_all_data(over, period, metric, function, grouping):
    whole, distinct = function.format(metric), function.format(metric + DISTINCT)
    others = [f"{operator} {grouping} ({distinct})" for operator in ("avg", "count", "max", "min")]
    # The sum does not depend on which of two equal series `topk` picks.
    for expr in (f"sum {grouping} ({whole})", f"sum {grouping} (topk {grouping} (3, {distinct}))", *others):
        answers.assert_equal(result(over("a|b"), expr, period), result(over("all"), expr, period), expr)


@pytest.mark.parametrize(
    "histogram, tenants",
    [
        *itertools.product(FINE_HISTOGRAMS, ["a|b", "a|coarse"]),
        (f"sum by (le) ({LATENCY})", "a|b"),  # Without a rate, the quantile comes from the series with `le`.
    ],
)
def test_quantiles_equal_those_of_one_tenant_with_all_data(over, period, histogram, tenants):
    # Other bounds divide a fine bucket, which is 9 % wide, at other points.
    tolerance = 0.09 if "coarse" in tenants else 1e-9
    for expr in (f"histogram_quantile({quantile}, {histogram})" for quantile in (0.5, 0.99)):
        answers.assert_equal(result(over(tenants), expr, period), result(over("all"), expr, period), expr, tolerance)


@pytest.mark.parametrize(
    "expr",
    [
        CALLS,
        "written_total",
        "last_over_time(written_total[1m])",
        f"sum by ({TENANT}) (rate({CALLS}[1m]))",
        f"count without (span_name) ({CALLS})",
        f"avg by ({TENANT}, service_name) (rate(written_total[1m]))",
        f"topk by ({TENANT}) (2, written_total)",
        f"histogram_quantile(0.9, sum by (le, {TENANT}) (rate({LATENCY}[1m])))",
    ],
)
def test_result_that_keeps_the_label_has_the_series_of_each_tenant(over, period, expr):
    expected = results_with_tenant_labels(over, lambda client: result(client, expr, period))
    answers.assert_equal(result(over("b|a|b"), expr, period), expected, expr)


@pytest.mark.parametrize("metric", [CALLS, "written_total"])
def test_matchers_select_only_among_the_listed_tenants(over, period, metric):
    for matcher, tenant in ('="a"', "a"), ('!="a"', "b"), ('=~"a.*"', "a"), ('!~"all|coarse"', "all"):
        found = result(over("a|b"), f"sum(rate({metric}{{{TENANT}{matcher}}}[1m]))", period)
        answers.assert_equal(found, result(over(tenant), f"sum(rate({metric}[1m]))", period), matcher)
    assert not result(over("a|b"), f'{metric}{{{TENANT}="all"}}', period)


def test_listings_have_the_labels_and_series_of_all_listed_tenants(over, period):
    def listed(tenants, path, *selectors):
        return over(tenants).api(path, start=period[0], end=period[1], **{"match[]": selectors})["data"]

    sent = CALLS, "written_total"  # The built-in rules add other series at any time.
    assert listed("a|b", "labels", *sent) == sorted([*listed("all", "labels", *sent), TENANT])
    assert {TENANT, "of_a", "of_b"} < set(listed("a|b", "labels"))
    assert listed("a|b", "label/service_name/values") == ["cart", "only-a", "only-b", "web"]
    assert listed("a|b", "label/service_name/values", f'{{{TENANT}="b"}}') == ["cart", "only-b", "web"]
    assert listed("a|b", f"label/{TENANT}/values") == ["a", "b"]
    assert listed("a|b", f"label/{TENANT}/values", '{service_name="only-b"}') == ["b"]
    for metric in sent:
        expected = [series | {TENANT: tenant} for tenant in "ab" for series in listed(tenant, "series", metric)]
        assert expected and sorted(map(labels, listed("a|b", "series", metric))) == sorted(map(labels, expected))
    page = over("a|b").request(API, "GET", "/federate?match[]=written_total").body.decode()
    assert [page.count(f'{TENANT}="{tenant}"') for tenant in "ab"] == [6, 9]


@pytest.mark.parametrize("metric", [LATENCY, "written_total"])
def test_exemplars_name_their_tenant(over, period, metric):
    def read(client):
        found = answers.exemplars(client, metric, *period)
        return {(tuple(sorted(series)), at): value for (series, at), value in found.items()}

    answers.assert_equal(read(over("a|b")), results_with_tenant_labels(over, read), metric)


def test_cached_response_is_shared_only_for_the_same_tenants(over):
    def cached(tenants):
        return by_label(over(tenants, **{"Cache-Control": "max-age=60"}).query("cached"), TENANT)

    def write(tenant, value):
        remote_write.write_samples(over(tenant), [({"__name__": "cached"}, time.time(), value)])
        over(tenant).await_total("cached", value)

    write("a", 1)
    write("b", 2)
    assert [cached("a|b"), cached("a"), cached("a|coarse")] == [{"a": 1, "b": 2}, {None: 1}, {"a": 1}]
    write("a", 3)
    assert [cached("b|a"), cached("a")] == [{"a": 1, "b": 2}, {None: 1}]
