"""Compares the notifications of the built-in alerts with the faults."""

import collections
import itertools
import shutil

from testing.benchmarks.scenarios.soak.faults import FULL_SECONDS
from testing.benchmarks.scenarios.soak.report import time_of_day
from testing.harness import write_file
from testing.harness.alerts import seconds_of
from testing.harness.client import labels
from testing.harness.traffic import MINUTE

WATCHDOG = "TributaryWatchdog"
# A firing alert is sent every minute.
MAX_SILENCE_SECONDS = 3 * MINUTE
# The time after a recovery in which the alerts of the fault have to end.
RESOLVE_SECONDS = 3 * MINUTE
NODE_LABELS = "core", "edge", "region"
# TributaryDiskSpaceLow fires below this share of the disk.
MIN_FREE_SHARE = 0.1
RUN_BYTES = 10 << 30


def assert_disk_raises_no_alert(directory):
    disk = shutil.disk_usage(directory)
    missing_gib = (MIN_FREE_SHARE * disk.total + RUN_BYTES - disk.free) / 2**30
    assert missing_gib <= 0, f"the disk is too full: free {missing_gib:.1f} GiB, or put --output on another one"


def check_alerts(run):
    write_file(run.directory, "notifications.json", run.notifications.alerts)
    heartbeats = []
    raised = set()
    with run.check("no built-in alert fires without its fault"):
        unexplained = []
        for alert, times in firing(run):
            name = alert["alertname"]
            if name == WATCHDOG:
                heartbeats += times
                continue
            row = name, name_of_node(alert), time_of_day(times[0]), time_of_day(times[-1])
            run.report.tables["alert", "node", "first notification", "last one"].append(row)
            # A past alert is sent when the data of a late edge arrives. Its label has the time at which it was due.
            due = [seconds_of(alert["past"])] if "past" in alert else times
            causes = [cause_of(run, alert, at) for at in due]
            raised |= {(fault.start, name) for fault in causes if fault and "past" not in alert}
            if None in causes:
                unexplained.append(f"{alert} at {time_of_day(due[causes.index(None)])}")
        assert not unexplained, "; ".join(unexplained)
    for fault in run.faults:
        if fault.kind.alerts and fault.seconds >= FULL_SECONDS:
            with run.check("a fault raises its alert", fault):
                assert (fault.start, fault.kind.alerts[0]) in raised, f"{fault.kind.alerts[0]} has not fired"
    with run.check("the watchdog alert is sent all the time"):
        assert heartbeats, "it was never sent"
        for earlier, later in itertools.pairwise(sorted([run.start, *heartbeats, run.end])):
            assert later - earlier < MAX_SILENCE_SECONDS, f"not from {time_of_day(earlier)} to {time_of_day(later)}"


def firing(run):
    """Pairs of the labels of a built-in alert, and the times since the start at which it was sent as firing."""
    times = collections.defaultdict(list)
    for alert in run.notifications.alerts:
        at = alert["at"] + run.clock.offset
        if alert["labels"]["alertname"].startswith("Tributary") and run.start <= at < seconds_of(alert["endsAt"]):
            times[labels(alert["labels"]), alert["startsAt"]].append(at)
    return [(dict(pairs), own) for (pairs, _), own in times.items()]


def cause_of(run, alert, at):
    for fault in reversed(run.faults_between(at - RESOLVE_SECONDS, at)):
        names = [node.name for node in (fault.node, fault.kind.peer) if node]
        names_another_node = names and name_of_node(alert) not in ("", *names)
        if alert["alertname"] in fault.kind.alerts and not names_another_node:
            return fault
    return None


def name_of_node(alert):
    return next((alert[label].rpartition("/")[2] for label in NODE_LABELS if label in alert), "")
