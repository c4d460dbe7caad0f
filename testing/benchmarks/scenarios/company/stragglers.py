"""The CPU time of a core that gets 1 % of its spans a minute late, beside one that gets the same spans on time."""

import concurrent.futures
import shutil
import time

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.company.core import Core
from testing.benchmarks.scenarios.company.data_set import announce

HEALINGS = "^tributary_rule_healings_total"
# Stragglers are healed every ten minutes, so each round has one healing.
ROUND_SECONDS, ROUNDS = 600, 2
MAX_RATIO = 1.3


def measure(run):
    def start(name, *sender_flags):
        core = run.running.enter_context(Core(run.data_set, run.directory / name))
        run.running.enter_context(core.traffic(run.options.speed, *sender_flags))
        core.await_examination()
        return core

    for name in "on-time", "late":
        shutil.copytree(run.loaded_core.directory, run.directory / name, dirs_exist_ok=True)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        starts = threads.submit(start, "on-time"), threads.submit(start, "late", "--late-one-in=100")
        on_time, late = (started.result() for started in starts)

    announce(f"Measuring the CPU time for {ROUNDS * ROUND_SECONDS} s")
    rounds = []
    for _ in range(ROUNDS):
        before = on_time.cpu_seconds(), late.cpu_seconds(), late.counters(HEALINGS)
        time.sleep(ROUND_SECONDS)
        after = on_time.cpu_seconds(), late.cpu_seconds(), late.counters(HEALINGS)
        rounds.append([end - begin for begin, end in zip(before, after)])
    print_head("round of ten minutes", "CPU-seconds, on time", "CPU-seconds, 1 % late", "healings")
    for number, figures in enumerate(rounds, 1):
        print_row(str(number), *figures)
    usual, with_stragglers, healings = map(sum, zip(*rounds))
    ratio = with_stragglers / usual
    what = "CPU time with 1 % of the spans a minute late"
    holds = ratio <= MAX_RATIO and healings > 0
    run.verdicts.add(what, f"{ratio:.2f} times, with {healings:.0f} healings", f"at most {MAX_RATIO} times", holds)
