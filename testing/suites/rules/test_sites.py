"""One of three sites is cut off for 20 minutes. A second cluster gets the same spans as the reference."""

import concurrent.futures
import contextlib
import itertools
import threading
import time

import pytest

from testing.harness import faults, otlp, tools, write_file
from testing.harness.alerts import alertmanager, rule_group
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.traffic import MINUTE
from testing.suites.rules.alertmanager import notifications, sending_to

SITES = {"eu": ("search", "shop"), "us": ("mail", "shop"), "plant": ("press", "robot", "scale")}
ERRORS = f'{CALLS}{{status_code="STATUS_CODE_ERROR"}}'
GROUPS = [
    rule_group(
        "recorded",
        "15s",
        {"record": "service:requests", "expr": f"sum by (service_name) (rate({CALLS}[1m]))"},
        {"record": "service:errors", "expr": f"sum by (service_name) (rate({ERRORS}[1m]))"},
    ),
    rule_group(
        "alerts",
        "15s",
        {"alert": "RequestsFail", "expr": "service:errors / service:requests > 0.05", "for": "30s"},
        {"alert": "FewRequests", "expr": "service:requests < 2", "for": "1m"},
    )
    | {"on_edges": True},
    rule_group(
        "global", "15s", {"alert": "Gone", "expr": "absent(service:requests{service_name='scale'})", "for": "1m"}
    ),
]
# The minutes after the beginning of the cut in which services fail.
FAILURES = {"press": (1, 4), "search": (9, 12), "robot": (15, 22)}
RESTART_MINUTE, CUT_MINUTES = 7, 20


@pytest.mark.long(minutes=28)
@pytest.mark.root("partitions the network")
@pytest.mark.timeout(40 * MINUTE)
def test_a_site_that_is_cut_off_watches_itself_and_disturbs_no_other(tmp_path):
    tools.require("prometheus-alertmanager")  # The namespace has no access to packages.
    over = threading.Event()
    with faults.isolated(), contextlib.ExitStack() as running:
        urls, pages = {}, {}
        for name in ("site", "cores", "reference"):
            urls[name], pages[name] = running.enter_context(alertmanager(tmp_path / f"{name}-alerts"))
        cluster, reference = clusters = [
            running.enter_context(Cluster(tmp_path / name, "a", **sending_to(urls[name])))
            for name in ("cores", "reference")
        ]
        for one, site in itertools.product(clusters, SITES):
            one.add_edge(site)
        plant = cluster.edges[-1]
        plant.config["local_copy"] = {"retention": "3d", "alertmanagers": [{"url": urls["site"]}]}
        for one in clusters:
            one.start()
        began = time.time() + 2 * MINUTE

        def await_minute(minute):
            time.sleep(max(0, began + minute * MINUTE - time.time()))

        pool = running.enter_context(concurrent.futures.ThreadPoolExecutor())
        running.callback(over.set)
        loads = [
            pool.submit(send, edges, services, began, over)
            for services, *edges in zip(SITES.values(), reference.edges, cluster.edges)
        ]
        for one in clusters:
            one.cores[0].ctl_text("rule", "apply", write_file(tmp_path, "rules.yml", {"groups": GROUPS}))
            one.cores[0].ctl_text("slo", "apply", write_file(tmp_path, "slo.yml", {"notify": True, "silent_for": "5m"}))
        await_minute(0)
        with faults.partitioned(plant):
            await_minute(RESTART_MINUTE)
            plant.kill()
            plant.start()
            await_minute(CUT_MINUTES)
        await_minute(CUT_MINUTES + 5)
        selector, end = '{__name__=~"service:.+|slo:bad.+"}', int(time.time()) - MINUTE
        found, expected = (one.cores[0].raw_samples(selector, int(began), end) for one in clusters)
        over.set()
        for load in loads:
            load.result()

    def times(where, service):
        alerts = notifications(pages[where], "RequestsFail", "service_name", service)
        assert [alert["status"] for alert in alerts] == ["firing", "resolved"], (where, service)
        return [alert["at"] for alert in alerts]

    for where, service, most_seconds in (("site", "press", 30), ("site", "robot", 30), ("cores", "search", 15)):
        delays = [round(at - usual, 1) for at, usual in zip(times(where, service), times("reference", service))]
        print(f"{service} fires and resolves {delays} s later than usual")
        assert max(map(abs, delays)) <= most_seconds
    # The cores take over the failure that lasts, and report the one that is over.
    assert times("cores", "robot")[1] == pytest.approx(times("reference", "robot")[1], abs=15)
    [past] = notifications(pages["cores"], "RequestsFail", "service_name", "press")
    assert "past" in past["labels"]
    assert notifications(pages["site"], "ErrorBudgetBurn", "service_name", "press")
    assert [alert["status"] for alert in pages["cores"].named("TributarySiteCutOff")] == ["firing", "resolved"]
    for alert in (*pages["site"].alerts, *pages["cores"].alerts):
        name, service = alert["labels"]["alertname"], alert["labels"].get("service_name")
        assert name.startswith("Tributary") or (name in ("RequestsFail", "ErrorBudgetBurn") and service in FAILURES)
    assert found == expected
    print(f"{sum(map(len, found.values()))} recorded values are equal")


def send(edges, services, began, over):
    """Sends ten requests a second for each service, of which three fail during its failure."""
    while not over.wait(1 - time.time() % 1):
        batch = []
        for service in services:
            first, last = FAILURES.get(service, (0, 0))
            failed = 3 * (first <= (time.time() - began) / MINUTE < last)
            batch += otlp.spans(10 - failed, service, "op") + otlp.spans(failed, service, "op", status=2)
        for edge in edges:
            otlp.post_until_acknowledged(edge, otlp.as_protobuf(batch))
