"""Where the memory of one process levels off, while it gets 14 days of spans as fast as it can.

After each day, the pages and the shipped dashboards are opened for that day, and the rules of the SLOs are computed
for it.
"""

import datetime
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

from testing.benchmarks.common import MIB, print_head, print_row
from testing.benchmarks.scenarios.company import web_ui
from testing.benchmarks.scenarios.company.browser import Browser
from testing.benchmarks.scenarios.company.core import PATIENCE_SECONDS, Core
from testing.benchmarks.scenarios.company.dashboards import Dashboard
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.benchmarks.scenarios.company.ingest import send_spans
from testing.benchmarks.scenarios.company.refusals import open_page, print_examples
from testing.benchmarks.scenarios.company.run import SERVICE
from testing.harness import grafana
from testing.harness.client import CALLS
from testing.harness.traffic import DAY, HOUR

DAYS, MEMORY_MIB = 14, 2048
# Two CPUs take the 14 days of this rate in about an hour.
MAX_SPANS_PER_SECOND = 250
# An edge keeps a label set by its own clock. With the default of an hour it would hold the versions of all days, and
# count the spans of the fourth day in overflow label sets.
IDLE = "2m"
# One request after the other would mostly wait for the journal.
SECONDS_IN_FLIGHT = 30
# The peak of the last days may exceed that of as many days before them by this share.
COMPARED_DAYS, MAX_GROWTH = 3, 0.15
CONSUMERS = "label_sets", "head", "index_cache", "block_cache", "catalogue", "native", "allocator", "other"


def measure(run):
    goals = replace(run.data_set.goals, memory_mib=MEMORY_MIB)
    rate = min(run.data_set.spans_per_second, MAX_SPANS_PER_SECOND)
    data_set = replace(run.data_set, regions=(), goals=goals, spans_per_second=rate)
    first = floor_to(time.time(), HOUR) - DAYS * DAY
    peaks, refusals = [], []
    with Core(data_set, run.directory / "fortnight") as core:
        core.config["edge"] = {"label_sets": {"idle": IDLE}}
        core.restart()
        print_head("day", "minutes", "peak, MiB", "at its end", *(f"`{name}`" for name in CONSUMERS), "open files")
        for day in range(DAYS):
            began, end = time.monotonic(), first + (day + 1) * DAY
            send_spans(core, end - DAY, end, SECONDS_IN_FLIGHT)
            spans = DAY * data_set.spans_per_second
            core.await_total(f"sum(increase({CALLS}[{DAY}s]))", spans, end, PATIENCE_SECONDS)
            refusals += open_views(core, end)
            backfill_rules(core, end - DAY, end)
            peaks.append(take_peak_mib(core))
            print_row(day + 1, (time.monotonic() - began) / 60, peaks[-1], *memory_figures(core))
        refused = core.counters_by("tributary_edge_requests_refused_total", "reason").get("memory", 0)

    print_examples("Refused", refusals)
    run.verdicts.add_limit("requests with spans that were refused for lack of memory", refused, 0, "")
    run.verdicts.add_limit("queries that were refused", len(refusals), 0, "")
    before = max(peaks[-2 * COMPARED_DAYS : -COMPARED_DAYS])
    what = f"the peak memory of the last {COMPARED_DAYS} days"
    run.verdicts.add_comparison(what, max(peaks[-COMPARED_DAYS:]), before, "those before", 1 + MAX_GROWTH, "MiB")


def open_views(core, end):
    """Opens the pages and dashboards for the day up to `end`, and returns the requests that were refused."""
    views = [partial(open_page, web_ui.Overview), partial(open_page, web_ui.Service, service=SERVICE)]
    for dashboard in map(Dashboard, grafana.FILES):
        if dashboard.tenant == "default":
            views += [partial(dashboard.open, service=service) for service in dashboard.selections(SERVICE)]
    browser = Browser(core)
    for view in views:
        browser.open(partial(view, seconds=DAY, clock=lambda: end))
    return browser.refusals


def backfill_rules(core, start, end):
    start, end = (datetime.datetime.fromtimestamp(second, datetime.UTC).isoformat() for second in (start, end))
    core.run_ctl("rule", "backfill", "--from", start, "--to", end, "--wait", timeout=PATIENCE_SECONDS)


def take_peak_mib(core):
    """The peak of the resident memory since the last call."""
    peak = core.memory_mib("VmHWM")
    Path(f"/proc/{core.process.pid}/clear_refs").write_text("5")
    return peak


def memory_figures(core):
    consumers = core.counters_by("tributary_memory_bytes", "consumer")
    open_files = len(list(Path(f"/proc/{core.process.pid}/fd").iterdir()))
    return core.memory_mib("VmRSS"), *(consumers[name] / MIB for name in CONSUMERS), open_files
