"""What the parts of one run share: the stores, which start when a part first needs them, and the verdicts."""

import fcntl
import functools
import math
import statistics
import time

from testing.benchmarks.scenarios.company.clickhouse import BY_LABEL_SET, BY_SERVICE, clickhouse
from testing.benchmarks.scenarios.company.core import Core, kept_folder
from testing.benchmarks.scenarios.company.data_set import announce, floor_to
from testing.benchmarks.scenarios.company.victoria_metrics import victoria_metrics
from testing.benchmarks.verdicts import Verdicts
from testing.harness.traffic import MINUTE

STORES = "victoria-metrics", "clickhouse", "clickhouse-label-sets", "tributary"
# The service whose page and panels are opened. It is the eighth largest.
SERVICE = "svc-007"
# A request that has taken this long in all is not timed again.
MAX_TOTAL_MS = 60_000
# The times of quick requests vary most. They get up to so many rounds, until one side has taken so long in all.
MAX_ROUNDS, ENOUGH_MS = 100, 1000


class Run:
    def __init__(self, data_set, options, directory, running):
        self.options, self.directory, self.running = options, directory, running
        self.data_set, self.verdicts = data_set, Verdicts()

    def prepare(self, store):
        """Loads a store up to the present, without starting the others."""
        self.end = floor_to(time.time(), 2 * MINUTE)
        getattr(self, "core" if store == "tributary" else store.replace("-", "_"))
        announce(f"The data of {store} is ready")

    @functools.cached_property
    def loaded_core(self):
        """The core with its history, before it is started."""
        self.lock("tributary")
        core = self.running.enter_context(Core(self.data_set, kept_folder(self.data_set, self.directory)))
        core.load_history(self.options.fresh)
        return core

    @functools.cached_property
    def core(self):
        return self.running.enter_context(self.loaded_core.traffic(self.options.speed))

    @functools.cached_property
    def victoria_metrics(self):
        self.lock("victoria-metrics")
        return self.running.enter_context(victoria_metrics(self.data_set, self.end))

    @functools.cached_property
    def clickhouse(self):
        self.lock("clickhouse")
        return self.running.enter_context(clickhouse(self.data_set, BY_SERVICE))

    @functools.cached_property
    def clickhouse_label_sets(self):
        self.lock("clickhouse-label-sets")
        return self.running.enter_context(clickhouse(self.data_set, BY_LABEL_SET))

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
        for done in range(max(self.options.rounds, MAX_ROUNDS)):
            if done >= self.options.rounds and max(map(sum, times)) >= ENOUGH_MS:
                break
            for measure, own in zip(measurements, times):
                if sum(own) < MAX_TOTAL_MS:
                    own.append(infinite_if_failing(measure))
        return [math.inf if math.inf in own else statistics.median(own) for own in times]


def infinite_if_failing(measure):
    try:
        return measure()
    except (AssertionError, OSError) as error:
        announce(f"Failed: {error}")
        return math.inf
