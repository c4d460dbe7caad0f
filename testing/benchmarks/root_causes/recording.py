"""Spans, and the record that is kept of a scenario."""

import collections
import math
from typing import NamedTuple

STEP_MS = 30_000
MINIMUM_AFFECTED_REQUESTS = 18


class Span(NamedTuple):
    """A server span, or a client span if it has a callee. Times are in ms since the start of the scenario."""

    service: str
    callee: str | None
    start: float
    end: float
    own_ms: float
    has_failed: bool


class Schedule(NamedTuple):
    start_s: float
    end_s: float
    length_s: int

    @classmethod
    def draw(cls, random):
        start_s = round(random.uniform(20, 21) * 60, 1)
        end_s = round(start_s + random.triangular(4, 15, 4) * 60, 1)
        return cls(start_s, end_s, math.ceil((end_s + 300) / 30) * 30)

    def is_before(self, ms):
        return ms < self.start_s * 1000

    def is_during(self, ms):
        return self.start_s * 1000 <= ms < self.end_s * 1000


def record(system, schedule, traces, kind, root, affected, is_real):
    """Sums the spans by target and step. The last span of each trace is its root span."""
    databases = {operation.service for operation in system.operations if operation.is_database}
    sums = collections.defaultdict(lambda: collections.defaultdict(lambda: [0] * 6))
    for trace in traces:
        for span in trace:
            if span.end < schedule.length_s * 1000:
                ms = span.end - span.start
                logarithm = math.log(max(ms, 1))
                row = sums[span.service, span.callee][int(span.end // STEP_MS)]
                for column, value in enumerate((1, span.has_failed, ms, ms**2, logarithm, logarithm**2)):
                    row[column] += value
    targets = []
    for service, callee in sorted(sums, key=str):
        steps = [[step, *map(rounded, row, (9, 9, 4, 4, 5, 5))] for step, row in sorted(sums[service, callee].items())]
        targets.append({"service": service, "callee": callee, "is_database": callee in databases, "steps": steps})
    added = own_ms_per_trace(traces, schedule.is_during)
    added.subtract(own_ms_per_trace(traces, schedule.is_before))
    answers = {"root": root, "plain_root": max(added, key=added.get), "affected": affected}
    return {"kind": kind, "is_real": is_real, **answers, **schedule._asdict(), "targets": targets}


def own_ms_per_trace(traces, is_in_period):
    count = sum(is_in_period(trace[-1].start) for trace in traces)
    totals = collections.Counter()
    for trace in traces:
        for span in trace:
            if is_in_period(span.start):
                totals[span.callee or span.service] += span.own_ms / count
    return totals


def rounded(value, digits):
    value = float(f"{value:.{digits}g}")
    return int(value) if value.is_integer() else value
