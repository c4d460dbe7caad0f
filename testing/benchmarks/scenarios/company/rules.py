"""The state of a core's rules, which are those of the default SLOs."""

import datetime

from testing.benchmarks.scenarios.company.data_set import announce
from testing.harness.waiting import eventually

# The rules of the longest windows and the default thresholds are computed at this interval.
CYCLE_SECONDS = 300
# What the evaluator logs when it cannot derive the default thresholds, and when a rule begins to fail.
FAILURES = "the default thresholds of latency objectives stay as they are", "a rule fails"


def groups(core):
    found = [group for group in core.api("rules", exclude_alerts="true")["data"]["groups"] if group["rules"]]
    assert any(group["interval"] == CYCLE_SECONDS for group in found), "the rules of the default SLOs are missing"
    return found


def await_evaluations(core, since):
    """Waits until each rule group has been evaluated after a time, and returns the groups."""

    def evaluated():
        found = groups(core)
        for group in found:
            last = datetime.datetime.fromisoformat(group["lastEvaluation"])
            assert last.timestamp() >= since, f"the rule group {group['name']} was last evaluated at {last}"
        return found

    announce("Waiting until every rule has been evaluated")
    return eventually(evaluated, 3 * CYCLE_SECONDS, every=5)


def failures(core):
    """Pairs of an error and what has caused it, for all that has failed since the core's start."""
    rules = [rule for group in await_evaluations(core, core.started_at) for rule in group["rules"]]
    logged = [line for line in core.log.read_text().splitlines() if any(text in line for text in FAILURES)]
    failing = [(rule["lastError"], rule["name"]) for rule in rules if rule.get("lastError")]
    return failing + [(line, "the log") for line in logged]
