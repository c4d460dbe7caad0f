"""An edge is partitioned from the core while services fail. A second cluster gets the same spans as the reference."""

import concurrent.futures
import itertools
import threading
import time

import pytest

from testing.harness import faults, otlp, tools, write_file
from testing.harness.alerts import AlertRecorder, alertmanager, rule_group, seconds_of
from testing.harness.client import CALLS, LATENCY
from testing.harness.cluster import Cluster
from testing.harness.waiting import eventually
from testing.suites.rules.alertmanager import notifications, sending_to

ERRORS = f'{CALLS}{{status_code="STATUS_CODE_ERROR"}}'
RECORDED = {
    "service:requests": f"sum by (service_name, region) (rate({CALLS}[10s]))",
    "service:errors": f"sum by (service_name) (rate({ERRORS}[10s]))",
    "service:p90": f"histogram_quantile(0.9, sum by (le, service_name) (rate({LATENCY}[10s])))",
}
RATIO = {"record": "service:error_ratio", "expr": "service:errors / sum by (service_name) (service:requests)"}
GROUPS = [
    rule_group("recorded", "2s", *({"record": name, "expr": expr} for name, expr in RECORDED.items())),
    rule_group("derived", "2s", RATIO, {"alert": "RequestsFail", "expr": "service:error_ratio > 0.01", "for": "2s"}),
]
# The services of the edges eu and us.
SERVICES = ("search", "shop"), ("pay", "shop")
EDGE = {"window": "1s", "grace": "5s"}


@pytest.mark.root("partitions the network")
def test_alerts_are_not_resolved_by_missing_data_and_the_records_heal(tmp_path):
    tools.require("prometheus-alertmanager")  # The namespace has no access to packages.
    failing, over = {"pay"}, threading.Event()
    with (
        faults.isolated(),
        alertmanager(tmp_path) as (url, webhook),
        AlertRecorder() as sent,
        Cluster(tmp_path / "partitioned", "a", edge=EDGE, **sending_to(url, sent.url)) as cluster,
        Cluster(tmp_path / "reference", "a", edge=EDGE, **sending_to()) as reference,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):

        def alerts(service, recorder=webhook):
            return notifications(recorder, "RequestsFail", "service_name", service)

        def records(of, until):
            return repr(sorted(of.raw_samples('{__name__=~"service:.+"}', began, int(until)).items()))

        for one in (cluster, reference):
            one.start(one.cores[0], one.add_edge("eu"), one.add_edge("us"))
            one.cores[0].ctl_text("rule", "apply", write_file(tmp_path, "rules.yml", {"groups": GROUPS}))
        core, load = cluster.cores[0], pool.submit(send, [cluster, reference], failing, over)
        try:
            eventually(lambda: alerts("pay"))
            began = int(time.time())
            with faults.partitioned(cluster.edges[1]):
                failing.add("search")
                assert "late_edges" not in eventually(lambda: alerts("search"), 300)[0]["annotations"]
                groups = [one for one in core.api("rules")["data"]["groups"] if one["file"].endswith("rules.yml")]
                assert all(rule["lateEdges"] for group in groups for rule in group["rules"])
                until = time.time() - 10
                assert records(core, until) != records(reference.cores[0], until), "the partition changes nothing"
            recovered = time.time()
            failing.clear()
            eventually(lambda: len(alerts("pay")) > 1 and len(alerts("search")) > 1, 300)
        finally:
            over.set()
        load.result()

        for service in ("pay", "search"):
            assert [alert["status"] for alert in alerts(service)] == ["firing", "resolved"]
        # An alert that still fires is sent with an end in the future.
        assert min(seconds_of(alert["endsAt"]) for alert in alerts("pay", sent)) > recovered

        eventually(lambda: records(core, recovered) == records(reference.cores[0], recovered))
        eventually(lambda: not any(group["gaps"] for group in core.ctl("rule", "list")["groups"]))


def send(clusters, failing, over):
    for number in itertools.count():
        if over.wait(0.5):
            return
        for index, services in enumerate(SERVICES):
            batch = []
            for service in services:
                batch += otlp.spans(3 + number % 7, service, "op", duration_ns=(1 + number % 41) * 10_000_000)
                batch += otlp.spans(2 * (service in failing), service, "op", status=2)
            for cluster in clusters:
                otlp.send(cluster.edges[index], batch)
