"""Alerts reach a webhook through a real Alertmanager."""

import re
import time

import pytest

from testing.harness import ROOT, faults, ports, processes, write_file
from testing.harness.alerts import AlertRecorder, alertmanager, rule_group
from testing.harness.cluster import Cluster
from testing.harness.remote_write import write_samples
from testing.harness.server import default_binary
from testing.harness.waiting import eventually
from testing.suites.rules.alertmanager import evaluator, notifications, sending_to


def test_the_first_alert_of_the_guide_arrives(tmp_path):
    """Uses the files and the command of docs/guides/rules.md, on other ports."""
    guide = (ROOT / "docs/guides/rules.md").read_text()
    command = re.search(r"`?tributary (dev --demo --config [\w.]+)", guide)[1].split()
    with alertmanager(tmp_path) as (url, webhook):
        for name in ("tributary.yaml", "rules.yml"):
            text = re.search(rf"```yaml\n# {name}\n(.*?)```", guide, re.S)[1]
            write_file(tmp_path, name, text.replace("http://localhost:9093", url))
        command = [default_binary(), *command, f"--data={tmp_path}/data", f"--port-offset={ports.free_offset()}"]
        with processes.background(command, tmp_path / "server.log", cwd=tmp_path):
            assert eventually(lambda: webhook.named("RequestsFail"), 300)[0]["annotations"]["summary"]


@pytest.mark.root("partitions the network")
def test_each_alert_is_notified_once_while_the_evaluator_fails(tmp_path, scale):
    """During each fault of the evaluating core, one alert has to fire and the previous one has to be resolved."""
    interval, kinds = 2, scale * [faults.killed, faults.paused, faults.partitioned]
    groups = [
        rule_group("recorded", f"{interval}s", {"record": "recorded:time", "expr": "vector(time())"}),
        rule_group("alerts", f"{interval}s", {"alert": "Fault", "expr": "fault == 1", "for": "4s"}),
    ]
    with (
        faults.isolated(),
        alertmanager(tmp_path) as (url, webhook),
        Cluster(tmp_path, "abc", **sending_to(url)) as cluster,
    ):

        def set_fault(core, number, value):
            write_samples(core, [({"__name__": "fault", "number": str(number)}, time.time(), value)])

        def statuses(number):
            return [alert["status"] for alert in notifications(webhook, "Fault", "number", str(number))]

        cluster.start()
        cluster.settle()
        cluster.cores[0].ctl_text("rule", "apply", write_file(tmp_path, "rules.yml", {"groups": groups}))
        set_fault(cluster.cores[0], 0, 1)
        eventually(lambda: statuses(0))
        for number, fault in enumerate(kinds, 1):
            core = evaluator(cluster)
            # Samples wait in the journal of the core that has accepted them, so they go to one that stays up.
            other = next(one for one in cluster.cores if one is not core)
            set_fault(other, number, 1)
            set_fault(other, number - 1, 0)
            with fault(core):
                eventually(lambda number=number: statuses(number) and "resolved" in statuses(number - 1))
            cluster.settle()
        set_fault(cluster.cores[0], len(kinds), 0)
        eventually(lambda: "resolved" in statuses(len(kinds)))

        for number in range(len(kinds) + 1):
            assert statuses(number) == ["firing", "resolved"]
        for core in cluster.cores:
            [samples] = core.raw_samples("recorded:time", int(time.time()) - 86400, int(time.time())).values()
            assert samples == [(at, at) for at in range(int(samples[0][0]), int(samples[-1][0]) + 1, interval)]


@pytest.mark.long(minutes=7)
def test_faults_raise_the_clusters_own_alerts_and_no_others(tmp_path):
    names = "Watchdog CoreDown ShardsUnderReplicated EdgeLagging RegionLagging SiteCutOff"
    names += " RulesFailing NotificationsFailing"
    expected = {f"Tributary{name}" for name in names.split()}
    ambiguous = 'vector(1) + on () (vector(1) or label_replace(vector(1), "a", "b", "", ""))'
    failing = {"groups": [rule_group("failing", "15s", {"record": "ambiguous", "expr": ambiguous})]}
    with (
        alertmanager(tmp_path) as (url, webhook),
        AlertRecorder() as broken,
        Cluster(tmp_path, "abc", **sending_to(url, broken.url)) as cluster,
    ):

        def notified():
            return {alert["labels"]["alertname"] for alert in webhook.alerts}

        cluster.add_edge("eu")
        cluster.add_edge("us")
        cluster.start()
        cluster.settle()
        time.sleep(30)  # The self-metrics of all nodes are stored.
        assert eventually(notified) == {"TributaryWatchdog"}

        core = evaluator(cluster)
        core.ctl_text("rule", "apply", write_file(tmp_path, "failing.yml", failing))
        broken.status = 500
        cluster.edges[1].kill()
        core.kill()
        eventually(lambda: notified() >= expected, 900)
        assert notified() == expected
        assert {alert["status"] for alert in webhook.alerts} == {"firing"}
