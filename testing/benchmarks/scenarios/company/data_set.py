"""The data sets, and the folders in which they are kept."""

import os
import sys
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

from testing.benchmarks.common import generator
from testing.harness import tools
from testing.harness.traffic import DAY, HOUR, MINUTE

# Raise this number when the generator makes other spans, so that no data of the earlier one is used.
GENERATOR_VERSION = 1
# Kept data grows with each run. At this multiple of the data set's length, a store is loaded anew.
MAX_GROWTH = 1.5


@dataclass(frozen=True)
class Goals:
    """What a core has to achieve with a data set."""

    rate_share: float = 1 / 5  # of VictoriaMetrics's time, for a query by service
    cpu_share: float = 0.15  # of one CPU, without a user
    view_ms: int | None = None  # for the overview and the SLOs, in place of the time of VictoriaMetrics's request rate
    memory_mib: int | None = None  # the core's setting `memory`, and the limit of its resident memory
    disk_gb: int | None = None
    load_minutes: int | None = None


@dataclass(frozen=True)
class DataSet:
    """The name of its folder is derived from `repr` and from `variant`."""

    services: int
    operations: int  # of each service
    pods: int  # of each service
    spans_per_second: int
    seconds: int  # the length of the history
    otlp_seconds: int  # its last part, which Tributary gets as spans
    # Only this last part has every window. Earlier hours have one each.
    detailed_seconds: int | None = field(default=None, repr=False)
    # If there are any, each has an edge in a process of its own.
    regions: tuple[str, ...] = field(default=(), repr=False)
    without_addresses: bool = field(default=False, repr=False)
    goals: Goals = field(default=Goals(), repr=False)
    parts: tuple[str, ...] = field(default=(), repr=False)  # those that run by default

    def variant(self):
        """The optional properties of the data that are set."""
        return [value for value in (self.detailed_seconds, self.regions, self.without_addresses) if value]

    def folder(self):
        digest = tools.digest(self, GENERATOR_VERSION, *self.variant())
        return Path(os.environ["TRIBUTARY_CACHE"], "data-sets", f"company-{digest}")

    def flags(self):
        names = "services", "operations", "pods", "spans_per_second"
        flags = [f"--{name.replace('_', '-')}={getattr(self, name)}" for name in names]
        if self.regions:
            flags.append(f"--regions={len(self.regions)}")
        if self.without_addresses:
            flags.append("--without-addresses")
        return flags

    def command(self, *arguments):
        return [generator(), "company", *self.flags(), *arguments]

    def peer_seconds(self):
        """The length of the history in VictoriaMetrics and ClickHouse."""
        return min(self.seconds, DAY)


REGIONS = "eu", "us", "ap"
OF_A_DAY = "total", "idle", "rates", "recording-rules", "p99", "pages", "others", "label-sets", "sizes", "refusals"
OF_A_MONTH = "total", "idle", "rates", "pages", "others", "detection", "sizes"

DAY_SET = DataSet(500, operations=60, pods=6, spans_per_second=1000, seconds=DAY, otlp_seconds=HOUR, parts=OF_A_DAY)
MONTH_SET = DataSet(
    services=1000,
    operations=66,
    pods=6,
    spans_per_second=6000,
    seconds=30 * DAY,
    otlp_seconds=10 * MINUTE,
    detailed_seconds=6 * HOUR,
    regions=REGIONS,
    goals=Goals(rate_share=1, cpu_share=0.5, view_ms=2000, memory_mib=2048, disk_gb=12, load_minutes=45),
    parts=OF_A_MONTH,
)
YEAR_SET = DataSet(
    services=100,
    operations=60,
    pods=6,
    spans_per_second=200,
    seconds=400 * DAY,
    otlp_seconds=10 * MINUTE,
    detailed_seconds=2 * HOUR,
    parts=("ageing", "operations", "total", "sizes"),
)
TINY = {"services": 10, "operations": 12, "pods": 2, "spans_per_second": 10, "otlp_seconds": MINUTE}

DATA_SETS = {
    "day": DAY_SET,
    "month": MONTH_SET,
    "year": YEAR_SET,
    # For trying out the benchmark itself, also with binaries that are not optimised.
    "tiny": replace(DAY_SET, **TINY, seconds=3 * HOUR),
    "tiny-month": replace(MONTH_SET, **TINY | {"pods": 3}, seconds=3 * DAY),
    "tiny-year": replace(YEAR_SET, **TINY, seconds=20 * DAY),
}


def new_origin(seconds, now, step=MINUTE):
    """The first second of a history of this length that is loaded now."""
    return floor_to(now - seconds - MINUTE, step)


def is_outgrown(origin, seconds, now):
    return now - origin > MAX_GROWTH * seconds


def floor_to(seconds, step):
    return int(seconds) // step * step


def announce(text):
    """Reports progress, apart from the results."""
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)
