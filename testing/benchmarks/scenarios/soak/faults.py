"""The faults, their order, and the built-in alerts that each may raise."""

import contextlib
import itertools
import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from testing.benchmarks.scenarios.company.data_set import announce
from testing.benchmarks.scenarios.soak.report import time_of_day
from testing.harness import ROOT
from testing.harness.cluster import Node
from testing.harness.faults import killed, link_broken, partitioned, paused, throttled
from testing.harness.impairments import slow_disk, wrong_clock
from testing.harness.traffic import MINUTE

# A fault lasts for this share of the interval, up to a time in which its alert has to fire.
SHARE_OF_INTERVAL = 0.55
FULL_SECONDS = 4 * MINUTE
# A site is cut off during this part of the run, while other faults come and go. For two hours, that is 20 minutes.
CUT_BEGINS, CUT_LASTS = 0.51, 1 / 6

# The first alert of each has to fire, and the others may.
OF_CORE = "TributaryCoreDown", "TributaryShardsUnderReplicated", "TributaryLeadersUnstable"
OF_SLOW_CORE = "TributaryCoreSlow", "TributaryShardsUnderReplicated"
OF_SLOW_DISK = *OF_SLOW_CORE, "TributaryDiskSlow"
OF_LINK = ("TributaryCoreLinkBroken",)
OF_CLOCK = ("TributaryCoreClockWrong",)
OF_EDGE = "TributaryEdgeLagging", "TributaryRegionLagging", "TributaryTracesIncomplete", "TributarySiteCutOff"
OF_SITE = "TributarySiteCutOff", *OF_EDGE
OF_DESTINATION = ("TributaryDestinationLagging",)


@dataclass(frozen=True)
class Kind:
    name: str
    inject: Callable
    """Takes the target, and returns a context manager."""
    target: object
    alerts: tuple[str, ...] = ()
    stops_edge: bool = False
    peer: Node | None = None
    """The other end of a link, which alerts may name too."""


@dataclass
class Fault:
    kind: Kind
    node: Node | None
    start: float
    seconds: float
    recovered: float = math.inf

    def __str__(self):
        return f"{time_of_day(self.start)}, {self.kind.name}{f' ({self.node.name})' if self.node else ''}"


def assert_alerts_exist():
    runbooks = (ROOT / "docs/guides/operations.md").read_text()
    for name in *OF_CORE, *OF_SLOW_DISK, *OF_LINK, *OF_CLOCK, *OF_EDGE, *OF_DESTINATION:
        assert f"### {name}\n" in runbooks, f"there is no built-in alert {name}"


def inject_faults(run):
    interval = run.options.fault_minutes * MINUTE
    seconds = min(SHARE_OF_INTERVAL * interval, FULL_SECONDS)
    count = round(run.options.minutes / run.options.fault_minutes)
    quarters = [itertools.cycle(kinds) for kinds in schedule(run)]
    run.in_background("each fault happens under load, and the cluster recovers", cut_off_site, run)
    for number in range(count):
        kind = next(quarters[len(quarters) * number // count])
        time.sleep(run.clock.seconds_until(run.start + (number + 0.1) * interval))
        run.restart_crashed_nodes()
        with run.check("each fault happens under load, and the cluster recovers", kind.name):
            assert run.clock.now() + seconds < run.end, "the earlier faults have left no time for it"
            inject(run, kind, seconds)


def cut_off_site(run):
    duration = run.end - run.start
    if not run.is_closed.wait(run.clock.seconds_until(run.start + CUT_BEGINS * duration)):
        inject(run, Kind("a site is cut off", partitioned, run.cluster.edges[0], OF_SITE), CUT_LASTS * duration)


def schedule(run):
    """The faults of each quarter of the run. The second and the last have the same, so that their resources compare.

    After the first quarter, only one core and one edge are restarted. That core is not the evaluator of the rules,
    which does the most work, and gets its role back after a fault.
    """
    evaluator = run.evaluator()
    core = next(core for core in reversed(run.cluster.cores) if core is not evaluator)
    edge = run.cluster.edges[-1]
    first = [
        Kind("the evaluator is killed", killed, evaluator, OF_CORE),
        Kind("the evaluator is paused", paused, evaluator, OF_CORE),
        Kind("the evaluator gets a tenth of its time", partial(throttled, share=0.1), evaluator, OF_SLOW_CORE),
        Kind("a link to the evaluator is broken", partial(link_broken, evaluator), core, OF_LINK, peer=evaluator),
    ]
    compared = [
        Kind("a core is partitioned", partitioned, core, OF_CORE),
        Kind("an edge is killed", killed, edge, OF_EDGE, stops_edge=True),
        Kind("a core is stopped", stopped, core, OF_CORE),
        Kind("a core's disk is slow", partial(slow_disk, seconds_per_sync=2), core, OF_SLOW_DISK),
    ]
    third = [
        Kind("the bucket hangs", paused, run.bucket),
        Kind("a core loses its disk", without_disk, core, OF_CORE),
        Kind("the destination of the traces fails", unavailable, run.sink, OF_DESTINATION),
        Kind("the evaluator's clock is ahead", partial(wrong_clock, seconds_ahead=50 * MINUTE), evaluator, OF_CLOCK),
    ]
    return first, compared, third, compared


def inject(run, kind, seconds):
    target = kind.target
    fault = Fault(kind, target if target in run.nodes else None, run.clock.now(), seconds)
    run.faults.append(fault)
    announce(f"Fault: {fault}")
    try:
        with run.exporters.outage() if kind.stops_edge else contextlib.nullcontext(), kind.inject(target):
            time.sleep(seconds)
        run.cluster.settle()
    finally:
        fault.recovered = run.clock.now()
    row = fault, seconds, fault.recovered - fault.start - seconds, run.evaluator().name
    run.report.tables["fault", "seconds", "further seconds until healthy", "evaluator afterwards"].append(row)


@contextlib.contextmanager
def stopped(core):
    code = core.stop()
    yield
    core.cluster.start(core)
    assert code == 0, f"{core.name} has ended with {code}"


@contextlib.contextmanager
def without_disk(core):
    core.lose_disk()
    yield
    core.cluster.start(core)


@contextlib.contextmanager
def unavailable(sink):
    working = sink.status
    sink.status = lambda request: 503
    yield
    sink.status = working
