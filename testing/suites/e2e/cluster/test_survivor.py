"""Two of three cores are lost without a backup. The test runs the commands that the status recommends."""

import re

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import DEGRADED, HEALTHY, UNHEALTHY, quick, tributary
from testing.harness.waiting import eventually


def test_one_survivor_becomes_a_cluster_and_says_what_it_may_lack(tmp_path):
    with Cluster(tmp_path, "abc", **quick()) as cluster:
        edge = cluster.add_edge("eu")
        cluster.start()
        cluster.settle()
        *lost, survivor = cluster.cores
        otlp.send(edge, otlp.spans(7, "shop", "pay"))
        survivor.await_total(f"sum({CALLS})", 7)
        for core, code in zip(lost, (DEGRADED, UNHEALTHY)):
            core.kill()
            await_exit_code(survivor, code)
        health = "health", "--port-offset", str(survivor.offset), "--strict"
        eventually(lambda: "accept no writes" in tributary(*health, "--allow-losses", fails=True).stderr)
        otlp.send(edge, otlp.spans(5, "shop", "pay"))

        eventually(lambda: follow_advice(survivor, "core force-new-cluster"))
        survivor.await_total(f"sum({CALLS})", 12)
        await_exit_code(survivor, UNHEALTHY)
        assert "loss 1" in "".join(survivor.api("query", query=f"sum({CALLS})")["warnings"])
        assert survivor.counters("unacknowledged_losses") == 1
        assert "Loss 1" in tributary(*health, fails=True).stderr
        eventually(lambda: "Loss 1" in tributary(*health, "--allow-losses").stdout)

        assert follow_advice(survivor, "loss acknowledge")
        await_exit_code(survivor, HEALTHY)
        assert "warnings" not in survivor.api("query", query=f"sum({CALLS})")

        for core in lost:
            core.spawn()
            assert core.wait() == 1 and "removed from its cluster" in core.log.read_text()
            core.lose_disk()
        cluster.start(*lost)
        assert len(cluster.settle()["cores"]) == 3
        lost[0].await_total(f"sum({CALLS})", 12)


def await_exit_code(core, code):
    eventually(lambda: core.run_ctl("status").returncode == code)


def follow_advice(core, command):
    """Runs a command with the arguments that the status gives it, if the status recommends it."""
    advice = re.search(rf"'tributary ctl ({command}[^']*)'", core.ctl_text("status"))
    return advice and core.run_ctl(*advice[1].split())
