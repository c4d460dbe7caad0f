"""`--demo` generates the traffic of a shop in two regions, beginning with the past hour and an incident in it."""

import math
import re
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, LATENCY, by_label
from testing.harness.ports import SPAN_METRICS
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

REGIONS = "eu-west-1", "us-east-1"


@pytest.fixture(scope="module")
def demo(directory):
    # With windows of 1 s, the node would have to store the past hour in five times as many of them.
    config = quick(edge={"window": "5s", "external_labels": {"zone": "north"}})
    with Server(directory, "--demo", config=config) as demo:
        demo.start()
        demo.ready_at = time.time()
        # The node keeps totals from its first scrape on.
        assert demo.request(SPAN_METRICS, "GET", "/metrics").status == 200

        def has_the_past_hour(region):
            rows = demo.api("services", match=f'{{region="{region}"}}')["data"]["services"]
            return len(rows) == 11 and all(all(row["counts"][1:-1]) for row in rows)

        # The demo sends the past from the present backwards, so its oldest minute arrives last.
        eventually(lambda: len(demo.query(f"count by (region) ({CALLS})", demo.ready_at - 58 * 60)) == 2, 600, every=1)
        eventually(lambda: all(map(has_the_past_hour, REGIONS)), every=1)
        yield demo


def await_spans_after(demo, moment):
    """Waits until both regions have spans in a window that began after this time."""
    expr = f"sum by (region) ({CALLS}) > sum by (region) ({CALLS} @ {moment + 5})"
    eventually(lambda: len(demo.query(expr)) == 2, every=1)


@pytest.mark.parametrize(
    "expr, services",
    [
        (f"sum by (service_name) (rate({CALLS}[5m]))", 11),
        (f'sum by (service_name) (rate({CALLS}{{status_code="STATUS_CODE_ERROR"}}[5m]))', 1),
        (f"histogram_quantile(0.95, sum by (service_name, le) (rate({LATENCY}[5m])))", 11),
    ],
    ids=["rate", "errors", "p95"],
)
def test_services_have_values(demo, expr, services):
    assert sum(math.isfinite(value) and value > 0 for value in demo.query(expr).values()) >= services


def test_new_version_of_payment_is_named_as_the_cause_of_the_incident(demo):
    hour = {"start": int(demo.ready_at) - 3600, "end": int(demo.ready_at)}
    expected = {"region": "eu-west-1", "service_version": "2.4.0"}

    # Some shards may still be receiving the past hour.
    def is_explained():
        [payment] = [row for row in demo.api("services", **hour)["data"]["services"] if row["service"] == "payment"]
        ages = {change["kind"]: (demo.ready_at - change["since"] / 1000) / 60 for change in payment["changes"]}
        assert ages == pytest.approx({"failures": 20, "slow": 20}, abs=3)
        causes = demo.api("causes", service="payment", **hour)["data"]["causes"]
        assert [cause["labels"] | cause["implied"] for cause in causes] == [expected] * 2, causes
        incident = demo.api("services", **hour)["data"]["incidents"][0]
        assert (incident["root"], incident["services"]) == ("payment", ["checkout", "frontend", "payment"])
        return True

    eventually(is_explained, every=1)


def test_edges_of_the_demo_add_their_region_to_the_configured_labels(demo):
    assert by_label(demo.query(f'count by (region) ({CALLS}{{zone="north"}})'), "region").keys() == set(REGIONS)


def test_users_spans_get_no_region_and_are_exposed_beside_those_of_the_demo(demo):
    otlp.send(demo, otlp.spans(5, "mine", "own"))
    assert by_label(demo.await_total(f'{CALLS}{{service_name="mine"}}', 5), "region") == {None: 5}
    exposed = demo.request(SPAN_METRICS, "GET", "/metrics").body.decode()
    assert set(re.findall(r'region="(.*?)"', exposed)) == set(REGIONS)
    assert re.findall(rf'^{CALLS}.*service_name="mine".* (\d+)$', exposed, re.M) == ["5"]


def test_targets_include_the_edges_of_the_demo_and_are_up(demo):
    def all_up():
        healths = [target["health"] for target in demo.api("targets")["data"]["activeTargets"]]
        return len(healths) >= 2 and set(healths) == {"up"}

    eventually(all_up)


def test_restart_does_not_send_the_past_again(demo):
    # A second copy would begin with the minute before the restart, in the same request as the first new spans.
    shop, moment = f'sum({CALLS}{{region!=""}})', int(time.time()) - 5
    await_spans_after(demo, moment)
    before = demo.query(shop, moment)
    assert demo.stop() == 0
    stopped = int(time.time()) + 1
    demo.start()
    await_spans_after(demo, stopped)
    assert demo.query(shop, moment) == before


def test_no_service_gets_templates_or_loses_labels(demo):
    assert demo.ctl("template", "list") == []
    assert all(row["values"] < 100 and not row["has_overflow"] for row in demo.ctl("cardinality")["services"])
