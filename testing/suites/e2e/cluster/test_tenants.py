"""Tenants are isolated from each other, and each has its own limits and span processing."""

import time

from testing.harness import otlp, traffic
from testing.harness.client import CALLS, by_label, total
from testing.harness.ports import API, SPAN_METRICS
from testing.harness.waiting import eventually

EVERYTHING = "{__name__!=''}"
READS = (
    "query query_range query_exemplars series labels label/span_name/values label/region/values metadata "
    "status/tsdb status/regions status/cardinality status/templates"
)


def test_tenant_neither_sees_nor_deletes_the_data_of_another(exposed):
    (bank, bank_edge), (zoo, zoo_edge) = exposed.tenant_clients("bank"), exposed.tenant_clients("zoo")
    # A node keeps totals from its first scrape on.
    for node in bank, bank_edge:
        assert node.request(SPAN_METRICS, "GET", "/metrics").status == 200
    otlp.send(bank, otlp.spans(3, "web", "GET /") + otlp.spans(1, "web", "only-of-bank"))
    otlp.send(zoo_edge, otlp.spans(5, "web", "GET /") + otlp.spans(1, "web", "only-of-zoo"))
    bank.await_total(CALLS, 4)
    zoo.await_total(CALLS, 6)
    form = f"query={EVERYTHING}&match[]={EVERYTHING}&start={time.time() - 600}&end={time.time()}&step=5"
    for core, edge, own, foreign in ((bank, bank_edge, b"bank", [b"zoo", b"eu-1"]), (zoo, zoo_edge, b"zoo", [b"bank"])):
        replies = [core.request(API, "GET", f"/api/v1/{path}?{form}") for path in READS.split()]
        replies += [core.request(API, "GET", f"/federate?match[]={EVERYTHING}")]
        replies += [node.request(SPAN_METRICS, "GET", "/metrics") for node in (core, edge)]
        assert sum(b"only-of-" + own in reply.body for reply in replies) >= 6
        for reply in replies:
            assert reply.status == 200 and not any(word in reply.body for word in (*foreign, b"tributary_")), reply

    assert bank.post_form("admin/tsdb/delete_series", {"match[]": "{service_name='web'}"}).status == 204
    bank.await_total(CALLS, 0)
    assert total(zoo.query(CALLS)) == 6


def test_request_above_the_rate_limit_gets_retry_after_and_does_not_count(exposed):
    def is_refused():
        replies.append(otlp.post(edge, otlp.as_json(otlp.spans(60, "web", "op"))))
        return replies[-1].status != 200

    (core, edge), replies = exposed.tenant_clients("slow", limits={"spans_per_second": 10}), []
    eventually(is_refused, every=0)
    *accepted, refused = replies
    assert accepted and refused.status == 429 and int(refused.headers["retry-after"]) >= 1
    core.await_total(CALLS, 60 * len(accepted))


def test_span_processing_renames_and_drops_spans_without_a_restart(exposed):
    def send():
        otlp.send(
            edge, [span for name in ("order 1", "order 22", "GET /healthz") for span in otlp.spans(1, "web", name)]
        )

    core, edge = exposed.tenant_clients("processed")
    send()
    processing = {"rename": [{"from": r"order \d+", "to": "order"}], "drop": [{"span_name": "GET /healthz"}]}
    exposed.apply_tenant("processed", metrics=processing)
    exposed.await_tenant_registry()
    send()
    assert by_label(core.await_total(CALLS, 5), "span_name") == {
        "order 1": 1,
        "order 22": 1,
        "GET /healthz": 1,
        "order": 2,
    }


def test_errors_of_a_service_stay_exact_beyond_the_limit_of_label_sets(exposed):
    core, edge = exposed.tenant_clients("wide", limits={"label_sets": 10})
    otlp.send(edge, [span for n in range(30) for span in otlp.spans(1, "web", f"op-{n}", status=2 * (n % 2))])
    core.await_total(CALLS, 30)
    assert total(core.query(CALLS + '{otel_metric_overflow="true"}')) == 20
    assert total(core.query(CALLS + '{service_name="web",status_code="STATUS_CODE_ERROR"}')) == 15


def test_sums_count_towards_the_limit_of_label_sets_but_instances_and_aggregates_do_not(exposed):
    core, edge = exposed.tenant_clients("counted")
    attributes = [("gen_ai.request.model", "m"), ("gen_ai.usage.input_tokens", "5")]
    span = traffic.template("chat", 1000, False, attributes)

    def label_sets():
        sender = traffic.Sender(edge)
        sender.add(traffic.resource("web", [("k8s.pod.name", "web-1")]), [span], {0: 1}, int(time.time()))
        sender.flush()
        metrics = core.api("status/cardinality", limit=100)["data"]["metrics"]
        assert sum(row["label_sets"] for row in metrics if "span_metrics" in row["name"]) == 4, metrics
        return {one["name"]: one["label_sets"]["total"] for one in exposed.cores[0].ctl("tenant", "list")}["counted"]

    # The span, its model call and its tokens.
    assert eventually(label_sets, every=1) == 3


def test_the_list_shows_which_tenant_uses_the_cpu_and_the_memory(exposed):
    (core, edge), _ = exposed.tenant_clients("busy"), exposed.tenant_clients("idle")
    otlp.send(edge, [span for n in range(300) for span in otlp.spans(1, "web", f"op-{n}")])
    core.await_total(CALLS, 300)

    def busy_one_uses_more():
        core.query(CALLS)
        by_name = {one["name"]: one for one in exposed.cores[0].ctl("tenant", "list")}
        busy, idle = by_name["busy"], by_name["idle"]
        return busy["cpus"] > idle["cpus"] and busy["memory_bytes"] > idle["memory_bytes"] + 20_000

    eventually(busy_one_uses_more, every=1)
