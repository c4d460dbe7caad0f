"""Edges that are added, removed and killed under load."""

import time

import pytest

from testing.harness.kubernetes import CHART
from testing.harness.waiting import eventually
from testing.suites.kubernetes.load import Load, timed

pytestmark = pytest.mark.needs("collector")


def test_edges_scale_without_losing_a_span(release):
    with Load(release, "Edges from 2 to 6 to 1") as load:
        with timed("From 2 to 6 edges"):
            release.apply(edge={"replicas": 6})
        load.await_progress()
        with timed("From 6 edges to 1"):
            release.apply(edge={"replicas": 1})
            release.await_ready("edge", 1)
        release.delete_claims("edge", range(1, 6))
        # An edge with an empty volume takes the place of the earlier one of its name.
        release.apply(edge={"replicas": 2})
        load.await_progress()
        load.assert_undisturbed()


def test_autoscaler_scales_the_edges_without_losing_a_span(empty):
    if "metrics.k8s.io" not in empty.kubectl("api-versions"):
        pytest.skip("needs metrics-server")
    empty.apply()
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    limits = {"enabled": True, "minReplicas": 2, "maxReplicas": 6, "behavior": behavior}
    with Load(empty, "Edges from 2 to 6 to 1 by the autoscaler") as load:
        # The target changes instead of the load, so that spans are on their way when the edges are removed.
        empty.apply(edge={"autoscaling": limits | {"targetCPUUtilization": 1}})
        empty.await_ready("edge", 6)
        load.await_progress()
        empty.apply(wait=False, edge={"autoscaling": {"minReplicas": 1, "targetCPUUtilization": 1000}})
        empty.await_ready("edge", 1)
        empty.delete_claims("edge", range(1, 6))
        load.assert_undisturbed()


@pytest.mark.root("kills a pod's process")
def test_edges_scale_while_the_cores_are_unreachable(empty):
    empty.apply(edge={"replicas": 4})
    with Load(empty, "Edges from 4 to 6 to 1 without cores") as load:
        empty.apply(wait=False, core={"replicas": 0})
        empty.await_ready("core", 0)
        empty.apply(wait=False, edge={"replicas": 6})
        load.await_progress()
        empty.apply(wait=False, edge={"replicas": 1})
        # The edges that cannot join have nothing to deliver. The others wait for the cores, except for one.
        eventually(lambda: len(empty.pods("edge")) == 4, every=1)
        load.await_progress()
        empty.kill("tributary-edge-3")
        with timed("Until the cores are back, with new addresses, and the edges have left"):
            empty.apply(core={"replicas": 3})
            empty.await_ready("edge", 1)
        flags = "-f", empty.values_file(), "--set", "edge.drain=3", "--show-only", "templates/drain-job.yaml"
        with timed("The drain Job"):
            empty.kubectl("create", "-f-", input=empty.helm("template", "tributary", CHART, *flags).stdout)
            empty.kubectl("wait", "--for=condition=Complete", "--timeout=120s", "job/tributary-drain-edge-3")
        empty.delete_claims("edge", range(1, 6))
        load.assert_counted_once()
        assert not load.writes.failures


@pytest.mark.root("kills a pod's process")
def test_killed_edges_lose_no_acknowledged_span(release, request):
    rounds = request.config.getoption("--rounds") or 20
    with Load(release, f"{rounds} kills of an edge") as load:
        for number in range(rounds):
            # The long-lived connections have moved to the edge that survived the last round.
            pod = f"tributary-edge-{number % 2}"
            release.kill(pod)
            release.kubectl("delete", "pod", pod)  # A new pod starts without the kubelet's growing delay.
            release.await_ready("edge", 2)
            time.sleep(1)
        surplus = load.count_surplus()
        print(f"  counted twice: {surplus}")
        # Each exporter has about one request in flight, with at most 512 spans.
        assert surplus <= rounds * len(load.all) * 512
