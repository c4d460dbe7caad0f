"""The data sets, and the folders in which they are kept."""

import os
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from testing.benchmarks.common import generator
from testing.harness import tools
from testing.harness.traffic import DAY, HOUR, MINUTE

# Raise this number when the generator makes other spans, so that no data of the earlier one is used.
GENERATOR_VERSION = 1
# Kept data grows with each run. At this multiple of the data set's length, a store is loaded anew.
MAX_GROWTH = 1.5


@dataclass(frozen=True)
class DataSet:
    services: int
    operations: int  # of each service
    pods: int  # of each service
    spans_per_second: int
    seconds: int  # the length of the history
    otlp_seconds: int  # its last part, which Tributary gets as spans

    def folder(self):
        return Path(os.environ["TRIBUTARY_CACHE"], "data-sets", f"company-{tools.digest(self, GENERATOR_VERSION)}")

    def flags(self):
        names = "services", "operations", "pods", "spans_per_second"
        return [f"--{name.replace('_', '-')}={getattr(self, name)}" for name in names]

    def command(self, *arguments):
        return [generator(), "company", *self.flags(), *arguments]

    def new_origin(self):
        """The first second of a history that is loaded now."""
        return floor_to(time.time(), MINUTE) - self.seconds - MINUTE

    def is_outgrown(self, origin):
        return time.time() - origin > MAX_GROWTH * self.seconds


DATA_SETS = {
    "day": DataSet(services=500, operations=60, pods=6, spans_per_second=1000, seconds=DAY, otlp_seconds=HOUR),
    # For trying out the benchmark itself, also with binaries that are not optimised.
    "tiny": DataSet(services=10, operations=12, pods=2, spans_per_second=10, seconds=3 * HOUR, otlp_seconds=MINUTE),
}


def floor_to(seconds, step):
    return int(seconds) // step * step


def announce(text):
    """Reports progress, apart from the results."""
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)
