"""Scores the findings and the plain rule against the schedule, and prints the tables."""

import statistics
from dataclasses import dataclass

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.incidents import plain_rule
from testing.benchmarks.scenarios.incidents.faults import COUNT
from testing.benchmarks.scenarios.incidents.findings import Finding
from testing.benchmarks.scenarios.incidents.recording import Injection
from testing.benchmarks.verdicts import Verdicts

REQUIRED_RIGHT = 16
# An incident belongs to a fault if it is found at most this long after the fault's end.
GRACE_SECONDS = 60
# The plain rule compares the whole fault with this much time before it.
BASELINE_SECONDS = 120


@dataclass(frozen=True)
class Outcome:
    injection: Injection
    findings: list[Finding]
    before: plain_rule.Period
    during: plain_rule.Period

    def is_right(self):
        return bool(self.findings) and self.findings[0].root == self.injection.root

    def seconds_until_named(self):
        return self.findings[0].found_at - self.injection.start

    def plain_root(self):
        return plain_rule.most_added_time(self.before, self.during)


def print_report(recording, findings):
    """Returns whether all requirements hold."""
    schedule, spans = recording.schedule(), plain_rule.spans_by_copy(recording)
    outcomes = [score(one, findings, spans[one.copy], schedule.time_scale) for one in schedule.injections]
    outside = [finding for finding in findings if not any(finding in outcome.findings for outcome in outcomes)]
    print(f"\nThe seed is {schedule.seed}. Latencies and failures are those of the frontend, before and in the fault.")
    print_faults(outcomes)
    print_totals(outcomes, outside)
    print_outside(outside, schedule.injections)
    return print_verdicts(outcomes)


def score(injection, findings, spans, time_scale):
    start, end = injection.start, injection.end
    in_time = [finding for finding in findings if start <= finding.found_at <= end + GRACE_SECONDS * time_scale]
    own = [finding for finding in in_time if injection.copy in finding.copies]
    before = plain_rule.Period(spans, start - BASELINE_SECONDS * time_scale, start)
    return Outcome(injection, own, before, plain_rule.Period(spans, start, end))


def print_faults(outcomes):
    fault_columns = "kind", "target", "strength", "mean latency, ms", "failed", "right root"
    print_head(*fault_columns, "first root named", "after, s", "error of `since`, s", "incidents", "plain rule")
    for outcome in outcomes:
        fault, before, during = outcome.injection, outcome.before, outcome.during
        latency = f"{before.mean_ms():,.0f} → {during.mean_ms():,.0f}"
        failed = f"{before.failed_share():.0%} → {during.failed_share():.0%}"
        answers = *first_named(outcome), len(outcome.findings), marked(outcome.plain_root(), fault)
        print_row(fault.kind, fault.target, fault.strength, latency, failed, fault.root, *answers)


def first_named(outcome):
    if not outcome.findings:
        return "**none**", "", ""
    first, fault = outcome.findings[0], outcome.injection
    return marked(first.root, fault), round(outcome.seconds_until_named()), f"{first.since - fault.start:+.0f}"


def marked(root, injection):
    return root if root == injection.root else f"**{root}** (wrong)"


def print_totals(outcomes, outside):
    named = [outcome for outcome in outcomes if outcome.findings]
    print_head("total", "value")
    print_row("faults", len(outcomes))
    print_row("with an incident", len(named))
    print_row("with several incidents", sum(len(outcome.findings) > 1 for outcome in named))
    if named:
        print_row("median time until named, s", statistics.median(map(Outcome.seconds_until_named, named)))
        errors = [abs(outcome.findings[0].since - outcome.injection.start) for outcome in named]
        print_row("median error of `since`, s", statistics.median(errors))
    print_row("incidents outside any fault", len(outside))


def print_outside(findings, injections):
    if findings:
        print_head("root of an incident outside any fault", "found, s after the first fault began", "text")
    for finding in findings:
        print_row(finding.root, round(finding.found_at - injections[0].start), finding.text)


def print_verdicts(outcomes):
    right = sum(outcome.is_right() for outcome in outcomes)
    plain = sum(outcome.plain_root() == outcome.injection.root for outcome in outcomes)
    verdicts, measured = Verdicts(), f"{right} of {len(outcomes)}"
    verdicts.add("the first root is right", measured, f"at least {REQUIRED_RIGHT} of {COUNT}", right >= REQUIRED_RIGHT)
    verdicts.add("it is right as often as the plain rule's", measured, f"at least {plain}", right >= plain)
    return verdicts.print()
