"""Recording rules with known results, beside the rules of the default SLOs and the built-in alerts."""

from testing.benchmarks.scenarios.company.core import WINDOW
from testing.benchmarks.scenarios.company.rules import FAILURES
from testing.benchmarks.scenarios.company.sizes import GENERATED
from testing.benchmarks.scenarios.soak.report import assert_points, points_of, time_of_day
from testing.benchmarks.scenarios.soak.run import PATIENCE_SECONDS
from testing.harness import write_file
from testing.harness.alerts import rule_group, seconds_of
from testing.harness.client import CALLS
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually

# The offset allows for a sender that is late on a busy machine.
BY_SERVICE = f"sum by (service_name) (increase({CALLS}{GENERATED}[{WINDOW}s] offset 30s))"
TOTAL = "soak:spans"
GROUPS = [
    rule_group("services", f"{WINDOW}s", {"record": "soak:service_spans", "expr": BY_SERVICE}),
    rule_group("total", f"{WINDOW}s", {"record": TOTAL, "expr": "sum(soak:service_spans)"}),
]
# The time after a fault in which the senders and the edges deliver their backlog.
BACKLOG_SECONDS = 2 * MINUTE


class Rules:
    def __init__(self, run):
        self.run = run
        core = run.cluster.cores[0]
        core.ctl_text("rule", "apply", write_file(run.directory, "rules.yml", {"groups": GROUPS}))
        eventually(lambda: core.query(TOTAL), PATIENCE_SECONDS, every=1)
        with run.check("the rules catch up with the history before the load begins"):
            eventually(self.have_caught_up, PATIENCE_SECONDS, every=5)

    def have_caught_up(self):
        """Kept data has the state of the rules from an earlier time, so they lag at first, and alerts say so."""
        self.evaluated_groups(self.run.clock.now() - MINUTE)
        alerts = self.run.cluster.cores[0].api("alerts")["data"]["alerts"]
        return not any(alert["labels"]["alertname"].startswith("TributaryRule") for alert in alerts)

    def check(self):
        run = self.run
        with run.check("all rule groups are evaluated up to the end"):
            for group in eventually(lambda: self.evaluated_groups(run.end), every=2):
                with run.check("rules report gaps only while an edge is late", group["name"]):
                    gaps = [gap for gap in group["gaps"] if not self.is_explained(gap)]
                    assert not gaps, [(time_of_day(gap["from_ms"] / 1000), gap) for gap in gaps]
        for core in run.cluster.cores:
            with run.check("no rule fails, except on a core with a fault", core.name):
                lines = [line for line in core.log.read_text().splitlines() if any(text in line for text in FAILURES)]
                failures = [line for line in lines if self.was_healthy(core, seconds_of(line.split()[0]))]
                assert not failures, failures

    def evaluated_groups(self, until):
        groups = self.run.cluster.cores[0].ctl("rule", "list")["groups"]
        for group in groups:
            assert (group["evaluated_ms"] or 0) + group["interval_ms"] > 1000 * until, group
        return groups

    def was_healthy(self, core, second):
        return second >= self.run.start and all(one.node is not core for one in self.run.faults_between(second, second))

    def is_explained(self, gap):
        seconds = range(max(gap["from_ms"] // 1000, self.run.start), gap["to_ms"] // 1000 + 1)
        return all(map(self.faults_of_edges, seconds))

    def faults_of_edges(self, second):
        """A fault can also hold back the windows that were still open when it began."""
        faults = self.run.faults_between(second - BACKLOG_SECONDS, second + 2 * WINDOW)
        return [fault for fault in faults if fault.node in self.run.cluster.edges]

    def may_lack_spans(self, second):
        """The rules wait for an edge and for its backlog, but not for the sender that a stopped edge holds up."""
        return any(fault.kind.stops_edge for fault in self.faults_of_edges(second))

    def check_stored(self, core):
        run = self.run
        spans = WINDOW * run.history.data_set.spans_per_second
        times = range(run.start + WINDOW, run.end + 1, WINDOW)
        late = set(filter(self.may_lack_spans, times))
        with run.check("rules record every timestamp, exactly unless the sender is late", core.name) as result:
            result.measured = f"{len(times)} timestamps, {len(late)} of them with a late sender"
            found = points_of(core.raw_samples(TOTAL, run.start, run.end))
            completed = [(at, max(value, spans) if at in late else value) for at, value in found]
            assert_points(completed, dict.fromkeys(times, spans))
            inputs = f"count(count_over_time(soak:service_spans[{WINDOW}s])) > bool 0"
            assert_points(points_of(core.query_range(inputs, times[0], times[-1], WINDOW)), dict.fromkeys(times, 1))
