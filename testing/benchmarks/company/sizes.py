"""Whether the core has every span, and the space that they take."""

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.company.browser import Browser, Refused
from testing.harness import processes
from testing.harness.client import CALLS, total
from testing.harness.traffic import HOUR

MIB = 1 << 20


def check_total(run):
    seconds, core = run.data_set.seconds, run.core
    expected, end = seconds * run.data_set.spans_per_second, core.complete_until()
    increase = f"increase({CALLS}[{seconds}s])"
    # No aggregate has the version.
    queries = {"": f"sum({increase})", ", from label sets": f"sum(sum by (service_version) ({increase}))"}
    for source, query in queries.items():
        requirement = f"`sum(increase(…))` over {seconds // HOUR} h{source}"
        try:
            spans = sum(float(one["value"][1]) for one in Browser(core).get("query", query=query, time=end)["result"])
            run.verdicts.add(requirement, f"{spans:,.15g}", f"{expected:,}", spans == expected)
        except Refused as refusal:
            run.verdicts.add(requirement, refusal, f"{expected:,}", False)


def measure(run):
    core, facts = run.core, run.core.facts()
    batch_bytes = facts["batch_bytes"]
    print_head("size", "Tributary")
    print_row("history, hours", (core.sent_until() - facts["origin"]) / HOUR)
    print_row("active label sets of spans", total(core.query(f"count({CALLS})")))
    for folder in "shards", "log", "edge":
        # A file may be removed while `du` runs.
        kib = processes.run(["du", "-sk", core.data / folder], fails=None).stdout.split()[0]
        print_row(f"`{folder}` on disk, MiB", int(kib) / 1024)
    print_row("head, MiB", core.counters("^tributary_store_head_bytes") / MIB)
    print_row("peak memory since the start, MiB", core.memory_mib("VmHWM"))
    print_row("batches of one window, KiB", batch_bytes["with_aggregates"] / 1024)
    print_row("the same without aggregates, KiB", batch_bytes["without_aggregates"] / 1024)
