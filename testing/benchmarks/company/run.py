"""What the parts of one run share: the stores, which start when a part first needs them, and the verdicts."""

import fcntl
import functools
import math
import statistics
import time

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.company.clickhouse import clickhouse
from testing.benchmarks.company.core import Core
from testing.benchmarks.company.data_set import DATA_SETS, announce, floor_to
from testing.benchmarks.company.victoria_metrics import victoria_metrics
from testing.harness.traffic import MINUTE

STORES = "victoria-metrics", "clickhouse", "tributary"
# The service whose page and panels are opened. It is the eighth largest.
SERVICE = "svc-007"


class Run:
    def __init__(self, options, directory, running):
        self.options, self.directory, self.running = options, directory, running
        self.data_set, self.verdicts = DATA_SETS[options.data_set], Verdicts()

    def prepare(self, store):
        """Loads a store up to the present, without starting the others."""
        self.end = floor_to(time.time(), 2 * MINUTE)
        getattr(self, "core" if store == "tributary" else store.replace("-", "_"))
        announce(f"The data of {store} is ready")

    @functools.cached_property
    def core(self):
        self.lock("tributary")
        core = self.running.enter_context(Core(self.data_set, self.directory))
        core.load_history(self.options.fresh)
        return self.running.enter_context(core.traffic(self.options.speed))

    @functools.cached_property
    def victoria_metrics(self):
        self.lock("victoria-metrics")
        return self.running.enter_context(victoria_metrics(self.data_set, self.end))

    @functools.cached_property
    def clickhouse(self):
        self.lock("clickhouse")
        return self.running.enter_context(clickhouse(self.data_set))

    @functools.cached_property
    def end(self):
        """The end of the queries that VictoriaMetrics answers too. It is a multiple of their steps."""
        return floor_to(self.core.complete_until(), 2 * MINUTE)

    def lock(self, store):
        """Waits until no other run uses the data of this store."""
        self.data_set.folder().mkdir(parents=True, exist_ok=True)
        file = self.running.enter_context(open(self.data_set.folder() / f"{store}.lock", "w"))
        fcntl.flock(file, fcntl.LOCK_EX)

    def medians(self, *measurements):
        """Calls the functions in turn, in each round. Returns the median of each, or infinity if it fails."""
        times = [[] for _ in measurements]
        for _ in range(self.options.rounds):
            for measure, own in zip(measurements, times):
                if math.inf not in own:
                    own.append(infinite_if_failing(measure))
        return [math.inf if math.inf in own else statistics.median(own) for own in times]


class Verdicts:
    def __init__(self):
        self.rows = []

    def add(self, requirement, measured, required, holds):
        self.rows.append((requirement, measured, required, holds))

    def add_time(self, requirement, ours, theirs, peer, share=1):
        """Tributary may take a share of a peer's milliseconds. A peer without a result proves nothing."""
        required = f"at most {share * theirs:,.0f} ms: {'' if share == 1 else f'{share:.0%} of '}{peer}"
        self.add(requirement, f"{ours:,.0f} ms", required, ours <= share * theirs < math.inf)

    def print(self):
        """Returns whether all requirements hold."""
        print_head("requirement", "measured", "required", "verdict")
        for *cells, holds in self.rows:
            print_row(*cells, "holds" if holds else "**FAILS**")
        return all(holds for *_, holds in self.rows)


def infinite_if_failing(measure):
    try:
        return measure()
    except (AssertionError, OSError) as error:
        announce(f"Failed: {error}")
        return math.inf
