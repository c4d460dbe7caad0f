"""Warnings beside a healthy verdict, and what `ctl` does about them and about cores that do not answer."""

import socket
import time

import pytest

from testing.harness import ports
from testing.harness.alerts import AlertRecorder
from testing.harness.clock import ShiftedClock
from testing.harness.cluster import Cluster
from testing.harness.server import HAS_WARNINGS, HEALTHY, quick
from testing.harness.traffic import DAY
from testing.harness.waiting import eventually


def warnings_about(node, text):
    return [warning for warning in node.ctl("status")["warnings"] if text in warning]


def exit_code(node, *flags):
    return node.run_ctl("status", *flags, fails=None).returncode


def test_refused_notifications_are_a_warning_that_fails_only_the_strict_status(tmp_path):
    with AlertRecorder() as alertmanager:
        alertmanager.status = 503
        with Cluster(tmp_path, "a", **quick(rules={"alertmanagers": [{"url": alertmanager.url}]})) as cluster:
            [core] = cluster.cores
            cluster.start()
            eventually(lambda: warnings_about(core, alertmanager.url))
            assert cluster.settle()["health"]["level"] == "healthy"
            assert (exit_code(core), exit_code(core, "--strict")) == (HEALTHY, HAS_WARNINGS)
            alertmanager.status = 200
            eventually(lambda: exit_code(core, "--strict") == HEALTHY)


@pytest.mark.parametrize("kind", ["closed", "silent"])
def test_ctl_uses_the_address_that_answers(server, kind):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        if kind == "silent":
            dead.listen()
        addresses = [f"127.0.0.1:{dead.getsockname()[1]}", f"localhost:{server.port(ports.ADMIN)}"]
        for ordered in addresses, reversed(addresses):
            assert server.ctl("status", "--address", ",".join(ordered))["node"] == server.ctl("status")["node"]


def test_long_stop_is_a_warning_until_the_clock_is_confirmed(server):
    eventually((server.data / "CLOCK").exists)
    server.stop()
    clock = ShiftedClock(time.time() + 3 * DAY)
    server.environment |= clock.environment
    server.start()
    eventually(lambda: warnings_about(server, "ctl clock confirm"))

    began_ms = int(1000 * clock.now())
    assert began_ms <= server.ctl("clock", "confirm")["confirmed_ms"] <= 1000 * clock.now()
    assert not warnings_about(server, "ctl clock confirm")
    [record] = server.ctl("audit", "--search=clock.confirm")
    assert (record["action"], record["outcome"]) == ("clock.confirm", "succeeded")
