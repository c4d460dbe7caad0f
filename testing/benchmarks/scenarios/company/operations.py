"""Queries by operation over a year of daily deployments, and the space that the operation sums take."""

import re
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.promql import Query, milliseconds
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.harness.client import CALLS
from testing.harness.traffic import DAY

# A tenth of the default timeout of a query.
MAX_MS = 12_000
MAX_SHARE = 1 / 5
BY_OPERATION = f"sum by (service_name, span_name) (rate({CALLS}[1d]))"


def measure(run):
    days, end = min(run.data_set.seconds // DAY - 1, 365), floor_to(run.end, DAY)
    print_head(f"{days} days with a point at each midnight", "ms")
    for what, promql in ("top 10 operations", f"topk(10, {BY_OPERATION})"), ("rate by operation", BY_OPERATION):
        [median] = run.medians(partial(milliseconds, run.core, Query(what, promql, days * DAY, DAY).path(end)))
        print_row(what, median)
        run.verdicts.add_limit(f"{what} over {days} days", median, MAX_MS)

    sizes = re.findall(r'^tributary_store_data_bytes\{.*content="(\w+)".*\} (\S+)$', run.core.self_metrics(), re.M)
    sizes = {content: float(size) for content, size in sizes}
    added = sizes.pop("operation_sums") / sum(sizes.values())
    run.verdicts.add_limit("what operation sums add to the other runs", 100 * added, 100 * MAX_SHARE, "%")
