"""Three cores keep working while one link, disk, process or clock stays bad, and an alert says which."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import pytest

from testing.harness import faults, impairments, tools, write_file
from testing.harness.alerts import alertmanager, rule_group
from testing.harness.cluster import Cluster
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually
from testing.suites.gray.steady_load import SPANS, SteadyLoad, longest_pause
from testing.suites.rules.alertmanager import evaluator, sending_to

# For how long the usual age of the data is measured before the fault.
CALM_SECONDS = 30
# The time that the cluster gets to work around a fault.
REACTION_SECONDS = MINUTE
MIN_FAULT_SECONDS = REACTION_SECONDS + MINUTE
MAX_ADDED_AGE_SECONDS = 30
MAX_ALERT_SECONDS = 5 * MINUTE
# A core that has become slow more than once gets its work back only after minutes.
RECOVERY_SECONDS = 5 * MINUTE

# Each evaluation raises a new alert, so a gap between the notifications is a pause of alerting.
TICK = {"alert": "Tick", "expr": 'count_values("second", vector(time()))', "keep_firing_for": "30s"}
NEW_ALERT = {"alert": "ShopHasTraffic", "expr": f"sum(rate({SPANS}[1m])) > 0"}


def core_of_edge(cluster):
    def connected_core():
        names = [edge["core"] for edge in cluster.cores[0].ctl("edge", "list") if edge["name"] == "edge/eu"]
        return next((core for core in cluster.cores if core.name in names), None)

    return eventually(connected_core, every=1)


def at_edge(cluster):
    return [core_of_edge(cluster)]


def at_evaluator(cluster):
    return [evaluator(cluster)]


def between_edge_and_evaluator(cluster):
    """The edge's core, and the evaluator or, if that is the same, another core."""
    first = core_of_edge(cluster)
    return [first, next(core for core in (evaluator(cluster), *cluster.cores) if core is not first)]


@dataclass(frozen=True)
class Fault:
    inject: Callable
    """Takes the affected cores, and returns a context manager."""
    choose_cores: Callable
    alert: str


LINK, SLOW, CLOCK = "TributaryCoreLinkBroken", "TributaryCoreSlow", "TributaryCoreClockWrong"
FAULTS = {
    "broken_link": Fault(faults.link_broken, between_edge_and_evaluator, LINK),
    "one_way_link": Fault(partial(faults.link_broken, both_ways=False), between_edge_and_evaluator, LINK),
    "lossy_link": Fault(partial(faults.link_broken, percent=40), between_edge_and_evaluator, LINK),
    # A slow core has to give up both its edges and the rules. Each of these cases is sure to need one of the two.
    "slow_disk": Fault(partial(impairments.slow_disk, seconds_per_sync=2), at_edge, SLOW),
    "slow_process": Fault(partial(faults.throttled, share=0.1), at_evaluator, SLOW),
    "clock_behind": Fault(partial(impairments.wrong_clock, seconds_ahead=-5 * MINUTE), at_evaluator, CLOCK),
    "clock_ahead": Fault(partial(impairments.wrong_clock, seconds_ahead=50 * MINUTE), at_evaluator, CLOCK),
}


@pytest.fixture(autouse=True)
def programs():
    """Nothing can be installed inside the network namespace."""
    tools.require("prometheus-alertmanager")
    impairments.library()


@pytest.mark.long(minutes=5)
@pytest.mark.root("creates a network namespace")
@pytest.mark.parametrize("name", FAULTS)
def test_one_fault(tmp_path, shards, name):
    fault = FAULTS[name]
    with (
        faults.isolated(),
        alertmanager(tmp_path) as (url, webhook),
        Cluster(
            tmp_path, "abc", patience=RECOVERY_SECONDS, **sending_to(url) | {"store": {"shards": shards}}
        ) as cluster,
    ):
        impairments.prepare(*cluster.cores)
        edge = cluster.add_edge("eu")
        cluster.start()
        cluster.settle()
        apply_rule(cluster.cores[0], TICK)
        eventually(lambda: webhook.named("Tick"))
        time.sleep(CALM_SECONDS)  # The leaderships, and with them the evaluator, still move in a new cluster.
        affected = fault.choose_cores(cluster)
        healthy = next(core for core in cluster.cores if core not in affected)

        with SteadyLoad(edge, healthy) as load:
            load.await_first_data()
            time.sleep(CALM_SECONDS)
            assert not webhook.named(fault.alert), "the alert fires without the fault"
            roles = f"the edge's core is {core_of_edge(cluster).name}, the evaluator {evaluator(cluster).name}"
            print(f"{name} at {' and '.join(core.name for core in affected)}, with {shards} shards; {roles}")
            with fault.inject(*affected):
                began = time.time()
                try:
                    await_alerts(fault, healthy, webhook, began)
                finally:
                    ended = time.time()
                    print_pauses(load, webhook, began, ended)
            cluster.settle()

        usual_age = load.spans.highest_age(began - CALM_SECONDS, began)
        assert load.spans.highest_age(began + REACTION_SECONDS, ended) <= usual_age + MAX_ADDED_AGE_SECONDS
        named = {alert["labels"]["core"] for alert in webhook.named(fault.alert)}
        assert named <= {core.name for core in affected}
        load.assert_exact_totals(cluster.cores)
        assert healthy.ctl("loss", "list") == []


def apply_rule(core, rule):
    groups = {"groups": [rule_group(rule["alert"], "1s", rule)]}
    core.ctl_text("rule", "apply", write_file(core.directory, f"{rule['alert']}.yml", groups))


def await_alerts(fault, healthy, webhook, began):
    """Waits for the alert of a rule that is applied during the fault, and for the built-in one."""
    time.sleep(REACTION_SECONDS)
    applied = time.time()
    apply_rule(healthy, NEW_ALERT)
    first, *_ = eventually(lambda: webhook.named(NEW_ALERT["alert"]))
    print(f"  the alert of a new rule has arrived after {first['at'] - applied:.1f} s")
    first, *_ = eventually(lambda: webhook.named(fault.alert), began + MAX_ALERT_SECONDS - time.time())
    print(f"  {fault.alert} has arrived after {first['at'] - began:.0f} s")
    assert first["at"] - began <= MAX_ALERT_SECONDS
    time.sleep(max(0, began + MIN_FAULT_SECONDS - time.time()))


def print_pauses(load, webhook, began, ended):
    ticks = [alert["at"] for alert in webhook.named("Tick") if alert["status"] == "firing"]
    measures = {
        "pause of writes (age of samples)": load.samples.highest_age,
        "pause of queries": load.spans.longest_pause,
        "pause of alerts": partial(longest_pause, ticks),
        "age of span metrics": load.spans.highest_age,
    }
    reacted = began + REACTION_SECONDS
    periods = (began - CALM_SECONDS, began), (began, ended), (min(reacted, ended - 1), ended)
    print(f"  {'the longest, in seconds':34}{'before':>10}{'with it':>10}{'after 1 min':>14}")
    for what, measure in measures.items():
        before, during, later = (measure(*period) for period in periods)
        print(f"  {what:34}{before:10.1f}{during:10.1f}{later:14.1f}")
    names = {alert["labels"]["alertname"] for alert in webhook.alerts}
    print("  built-in alerts:", *sorted(name for name in names if name.startswith("Tributary")))
