"""An incident is one notification of a real Alertmanager, whatever happens to the cores."""

import time

import pytest

from testing.harness import faults, otlp, write_file
from testing.harness.alerts import alertmanager
from testing.harness.buckets import Folder
from testing.harness.cluster import Cluster
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually
from testing.suites.rules.alertmanager import evaluator, sending_to


class Service:
    """It has five requests a second, since a quarter of an hour. They have been failing for two minutes."""

    def __init__(self, edge):
        self.edge, self.failing_since, self.is_fixed = edge, int(time.time()) - 2 * MINUTE, False
        self.sent_until = int(time.time()) - 15 * MINUTE

    def send_until(self, probe):
        return eventually(lambda: self._send() or probe(), 5 * MINUTE, every=1)

    def _send(self):
        batch, now = [], int(time.time())
        for second in range(self.sent_until, now):
            fails = second >= self.failing_since and not self.is_fixed
            batch += otlp.spans(5, "pay", "POST /pay", second * 10**9, status=2 if fails else 0)
        otlp.post_until_acknowledged(self.edge, otlp.as_protobuf(batch))
        self.sent_until = now


@pytest.mark.timeout(20 * MINUTE)
def test_an_incident_keeps_its_record_and_notifies_once_through_a_failover_and_a_restore(tmp_path):
    with (
        alertmanager(tmp_path) as (url, webhook),
        Folder(tmp_path) as bucket,
        Cluster(tmp_path, "abc", backup=bucket.config, **sending_to(url)) as cluster,
    ):

        def records_after_a_new_step():
            now_ms, core = 1000 * time.time(), cluster.running()[0]
            service.send_until(lambda: (core.api("incidents")["data"]["examination"]["examinedTo"] or 0) > now_ms)
            return [(one["id"], one["since"], one["state"]) for one in core.api("incidents")["data"]["incidents"]]

        def statuses():
            return [alert["status"] for alert in webhook.named("Incident")]

        service = Service(cluster.add_edge("eu"))
        cluster.start()
        cluster.settle()
        cluster.cores[0].ctl_text("slo", "apply", write_file(tmp_path, "slo.yaml", {"notify_incidents": True}))
        [alert] = service.send_until(lambda: webhook.named("Incident"))
        with faults.killed(evaluator(cluster)):
            [record] = records_after_a_new_step()
        assert record == (alert["labels"]["incident"], pytest.approx(1000 * service.failing_since, abs=31e3), "ongoing")

        cluster.restore("a")
        cluster.point_edges_at(cluster.cores[0])
        assert records_after_a_new_step() == [record]
        service.is_fixed = True
        service.send_until(lambda: "resolved" in statuses())
        assert statuses() == ["firing", "resolved"]
