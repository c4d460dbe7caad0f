"""Whether the core has every span, and the space that they take."""

import re
import time

from testing.benchmarks.common import MIB, disk_mib, print_head, print_row
from testing.benchmarks.scenarios.company.browser import Browser, Refused
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.benchmarks.scenarios.company.queries import ONE_SERVICE
from testing.harness.client import CALLS, total
from testing.harness.traffic import DAY, HOUR

# The days before this may have expired.
MAX_TOTAL_SECONDS = 365 * DAY
# The part `detection` adds services of its own to the kept data.
GENERATED = '{service_name=~"svc-.*"}'


def check_total(run):
    """Label sets are added up for the last day, and for one service over the whole data set."""
    core, data_set = run.core, run.data_set
    end = core.complete_until()

    def whole_hours(seconds):
        """Where hours have only one window, the range has to begin with a whole hour."""
        return end - floor_to(end - seconds + HOUR, HOUR) if data_set.detailed_seconds else seconds

    def spans(seconds, selector="", by=""):
        query = f"sum(sum by ({by}) (increase({CALLS}{selector}[{seconds}s])))"
        return sum(float(one["value"][1]) for one in Browser(core).get("query", query=query, time=end)["result"])

    def check(what, expected, seconds, *arguments):
        requirement, began = f"`sum(increase(…))` over {seconds // HOUR} h{what}", time.monotonic()
        try:
            found = spans(seconds, *arguments)
            measured = f"{found:,.15g} in {time.monotonic() - began:.1f} s"
            run.verdicts.add(requirement, measured, f"{expected:,.15g}", found == expected)
        except Refused as refusal:
            run.verdicts.add(requirement, refusal, f"{expected:,.15g}", False)

    whole, day = (whole_hours(min(data_set.seconds, most)) for most in (MAX_TOTAL_SECONDS, DAY))
    check("", whole * data_set.spans_per_second, whole, GENERATED)
    # No aggregate has the version.
    check(", from label sets", day * data_set.spans_per_second, day, GENERATED, "service_version")
    check(", from one service's label sets", spans(whole, ONE_SERVICE), whole, ONE_SERVICE, "service_version")


def measure(run):
    core, facts = run.core, run.core.facts()
    batch_bytes = facts["batch_bytes"]
    print_head("size", "Tributary")
    print_row("history, hours", (core.sent_until() - facts["origin"]) / HOUR)
    print_row("active label sets of spans", total(core.query(f"count({CALLS})")))
    on_disk = {folder: disk_mib(core.data / folder) for folder in ("shards", "log", "edge")}
    for folder, mib in on_disk.items():
        print_row(f"`{folder}` on disk, MiB", mib)
    for labels, size in re.findall(r"^tributary_store_data_bytes\{(.*)\} (\S+)$", core.self_metrics(), re.M):
        print_row(f"runs with `{labels}`, MiB", float(size) / MIB)
    if "load_seconds" in facts:
        print_row("loading the history, minutes", facts["load_seconds"] / 60)
        print_row("bytes written by that for each byte in `shards`", facts["written_bytes"] / MIB / on_disk["shards"])
    print_row("head, MiB", core.counters("^tributary_store_head_bytes") / MIB)
    print_row("peak memory since the start, MiB", core.memory_mib("VmHWM"))
    print_row("batches of one window, KiB", batch_bytes["with_aggregates"] / 1024)
    print_row("the same without aggregates, KiB", batch_bytes["without_aggregates"] / 1024)

    goals = run.data_set.goals
    if goals.memory_mib:
        run.verdicts.add_limit("peak memory since the start", core.memory_mib("VmHWM"), goals.memory_mib, "MiB")
    if goals.disk_gb:
        megabytes = sum(on_disk.values()) * MIB / 1e6
        run.verdicts.add_limit("the data set on disk", megabytes, 1000 * goals.disk_gb, "MB")
    if goals.load_minutes:
        run.verdicts.add_limit("loading the data set", facts["load_seconds"] / 60, goals.load_minutes, "min")
