"""The CPU time and the memory of a core with traffic and the default SLOs, while no user asks anything."""

import time

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.company import rules
from testing.benchmarks.scenarios.company.data_set import announce


def measure(run):
    core = run.core
    core.await_examination()
    announce(f"Measuring the CPU time for {rules.CYCLE_SECONDS} s")
    missed = "^tributary_rule_group_iterations_missed_total"
    missed_before, sent_before, threads_before = core.counters(missed), core.sent_until(), core.cpu_by_thread()
    began, cpu_before = time.time(), core.cpu_seconds()
    time.sleep(rules.CYCLE_SECONDS)
    seconds = time.time() - began
    share, by_thread = (core.cpu_seconds() - cpu_before) / seconds, core.cpu_by_thread() - threads_before
    sent, skipped = core.sent_until() - sent_before, core.counters(missed) - missed_before

    print_head("threads, without a user", "% of a CPU")
    for name, cpu in by_thread.most_common():
        print_row(name, 100 * cpu / seconds)
    print_row("threads that have ended, such as those for the disk", 100 * (share - by_thread.total() / seconds))
    print_head("rule group", "rules", "interval, s", "last evaluation, s")
    for group in rules.groups(core):
        print_row(group["name"], len(group["rules"]), group["interval"], float(group["evaluationTime"]))

    what = "the core with traffic, the default SLOs and no user"
    goals = run.data_set.goals
    run.verdicts.add(what, f"{share:.1%} of a CPU", f"at most {goals.cpu_share:.0%}", share <= goals.cpu_share)
    if goals.memory_mib:
        run.verdicts.add_limit(f"{what}: peak memory", core.memory_mib("VmHWM"), goals.memory_mib, "MiB")
    measured = f"{sent} s of spans in {seconds:.0f} s, {skipped:.0f} evaluations skipped"
    run.verdicts.add("traffic and rules kept up meanwhile", measured, "none behind", sent > seconds - 3 and not skipped)
