"""A tenant's configuration changes what is counted, and the answers stay true."""

import random
import time

import pytest

from testing.harness import ROOT, otlp, write_file
from testing.harness.client import CALLS, LATENCY, by_label
from testing.harness.server import quick
from testing.harness.waiting import eventually

PREFIX = "llm_traces_span_metrics_"


@pytest.fixture(scope="module")
def config():
    return quick(edge={"window": "10s"})


def configure(server, **metrics):
    server.ctl("tenant", "apply", write_file(server.directory, "tenant.yaml", {"name": "default", "metrics": metrics}))


def send(server, batch, attributes=None, resource=None):
    assert otlp.post(server, otlp.as_json(batch, attributes, resource)).status == 200


def test_new_bounds_and_dimensions_move_no_quantile(server):
    draw, end = random.Random(1), int(time.time()) // 60 * 60 - 60
    durations = [int(120e6 * draw.lognormvariate(0, 0.5)) for _ in range(200)]
    selector = '{service_name="steady"}'

    def send_minutes(minutes):
        for second in range(end - 60 * minutes[0] + 5, end - 60 * minutes[1], 20):
            send(server, [otlp.Span("steady", "call", second * 10**9, ns) for ns in durations], {"route": "/a"})

    server.ctl_text("slo", "apply", write_file(server.directory, "slo.yaml", {"within": "300ms"}))
    send_minutes((40, 10))
    configure(server, dimensions=["route"], histogram={"bounds": ["70ms", "333ms", "3s"]})
    send_minutes((10, 0))
    server.await_total(CALLS + selector, 120 * len(durations), end)
    assert server.query(f'{CALLS}{{route="/a"}}', end)

    for quantile in 0.5, 0.95:
        query = f"histogram_quantile({quantile}, sum by (le) (rate({LATENCY}{selector}[2m])))"
        [points] = server.query_range(query, end - 38 * 60, end, 30).values()
        values = [value for _, value in points]
        print(f"The quantile {quantile} is between {min(values)} and {max(values)} ms.")
        assert values == pytest.approx([sorted(durations)[int(200 * quantile) - 1] / 1e6] * 77, rel=0.02)
    before = server.query(f"sum by (le) ({LATENCY}{selector})", end - 1200)
    assert set(by_label(before, "le")) == {"70", "333", "3000", "+Inf"}
    [service] = server.api("services", start=end - 1200, end=end, match=selector)["data"]["services"]
    assert service["changes"] == []
    objectives = {
        found["slo"]: found
        for found in server.api("slos", time=end)["data"]["objectives"]
        if found["service"] == "steady"
    }
    latency, slow = objectives["latency"], 120 * sum(ns > 300e6 for ns in durations)
    assert objectives["availability"]["requests"] == latency["requests"] == 120 * len(durations)
    assert latency["badAtLeast"] <= slow <= latency["badAtMost"]


def test_a_tenant_defines_sums_and_sampling_rates(server):
    uploads = {"name": "upload_bytes", "attribute": "size", "labels": ["bucket"], "keep": {"span_name": "PUT"}}
    configure(server, sums=[uploads], sampling={"services": {"files": 0.25}})
    end_ns, own = time.time_ns() - 60 * 10**9, '{service_name="files"}'
    for name in "PUT", "GET":
        send(
            server, otlp.spans(3, "files", name, end_ns), {"size": "1000.5", "bucket": "b"}, {"k8s.pod.name": "files-0"}
        )
    assert by_label(server.await_total(f"{PREFIX}upload_bytes_total{own}", 3 * 4 * 1000.5), "bucket").keys() == {"b"}
    assert by_label(server.await_total(f"{PREFIX}instance_calls_total{own}", 24), "instance").keys() == {"files-0"}
    server.await_total(CALLS + own, 24)
    server.await_total(f"{PREFIX}seen_spans_total{own}", 6)
    names = server.api("label/__name__/values", **{"match[]": own})["data"]
    assert {f"{PREFIX}upload_bytes_total", f"{PREFIX}instance_latency_bucket"} <= set(names)


def test_a_probability_below_the_default_limit_is_ignored_and_queries_say_so(server):
    configure(server, sampling={"attribute": "rate"})
    end_ns, own = time.time_ns() - 60 * 10**9, CALLS + '{service_name="sampled"}'
    send(server, otlp.spans(1, "sampled", "GET", end_ns), {"rate": "100"})
    send(server, otlp.spans(1, "sampled", "GET", end_ns), {"rate": "1000000"})
    server.await_total(own, 101)
    assert "warnings" not in server.api("query", query=own)

    send(server, otlp.spans(100, "sampled", "GET", end_ns), {"rate": "1000"})
    [warning] = eventually(lambda: server.api("query", query=own).get("warnings"), 150)
    assert "lower metrics.sampling.min_probability" in warning
    assert "warnings" not in server.api("query", query="up")


def test_the_example_rules_alert_on_the_budget_and_on_missing_prices(server):
    """At $2 a minute, the forecast exceeds the budget of $1,000 after 2 hours, and the spend after 8 hours 20."""
    labels = '{service_name="chat", gen_ai_request_model="large-model"}'
    inputs = [
        {"series": f"{PREFIX}model_cost_dollars_total{labels}", "values": "0+2x540"},
        {"series": f'{PREFIX}model_unpriced_tokens_total{{gen_ai_request_model="new-model"}}', "values": "0+100x540"},
    ]

    def firing(at, *names):
        samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in names]
        return {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": at, "exp_samples": samples}

    hourly = [{"labels": labels, "value": 120}]
    checks = [
        {"expr": "round(llm:cost:dollars_per_hour, 0.1)", "eval_time": "10m", "exp_samples": hourly},
        firing("1h", "ModelHasNoPrice"),
        firing("4h", "ModelHasNoPrice", "ModelBudgetAtRisk"),
        firing("9h", "ModelHasNoPrice", "ModelBudgetAtRisk", "ModelBudgetExceeded"),
    ]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
    file = {"rule_files": [ROOT / "deploy/rules/llm-cost.yml"], "tests": [test]}
    server.ctl_text("rule", "test", write_file(server.directory, "cost_test.yml", file))
