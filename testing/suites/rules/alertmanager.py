"""Helpers for tests of notifications."""

from testing.harness.waiting import eventually


def sending_to(*urls):
    """The configuration of a core that sends its alerts to these URLs."""
    return {"store": {"shards": 4}, "rules": {"alertmanagers": [{"url": url} for url in urls]}}


def notifications(recorder, name, label, value):
    return [alert for alert in recorder.named(name) if alert["labels"][label] == value]


def evaluator(cluster):
    """The core that evaluates the rules."""
    name = eventually(lambda: cluster.running()[0].ctl("status")["evaluator"])
    return next(core for core in cluster.cores if core.name == name.removeprefix("core/"))
