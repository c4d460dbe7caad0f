"""What a tenant far above its limits, and an attacker, cost two other tenants.

The quiet tenants send 10,000 spans/s each and refresh one panel. The noisy one sends 200,000 spans/s in a million
groups against limits of 20,000 spans/s and 50,000 groups, and refreshes 50 heavy panels. The attacker has no limits.

All load but the quiet tenants' panels runs at the lowest priority, as if it came from other machines. The exit code is
1 if the noisy tenant makes a quiet one's p99 more than five times as high.
"""

import concurrent.futures
import contextlib
import http.client
import math
import multiprocessing
import os
import threading
import time

from testing.benchmarks.common import expected_totals, load, print_head, print_row, stored_totals
from testing.benchmarks.promql import Query, p99
from testing.benchmarks.verdicts import Verdicts
from testing.harness import attacks, write_file
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.ports import API
from testing.harness.waiting import eventually

LIMITS = {"spans_per_second": 20_000, "label_sets": 50_000, "concurrent_queries": 1}
# The generator's flags, the query of the panels, the number of panels, and the seconds between refreshes.
QUIET = "--rate 10000 --spans 100", p99(range="1m"), 1, 0.2
NOISY = "--rate 200000 --services 100 --names 10000 --outcomes 1", p99("service_name, span_name", range="1m"), 50, 1
TENANTS = {"first": QUIET, "second": QUIET, "noisy": NOISY}
PHASES = {"warm-up": 2, "quiet": 2, "noisy": 3, "noisy and attacked": 3}  # with the number of active tenants
ATTACKS_ON_CORE = """dense_series long_labels_on_every_day many_label_names before_1970 growing_label deep_query
slow_regex large_regexes slow_query many_deletes""".split()
MAX_SLOWDOWN = 5
LOWEST_PRIORITY = 19
FAILURES = OSError, http.client.HTTPException


def add_arguments(parser):
    parser.add_argument("--seconds", type=float, default=30, help="the duration of each phase")


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "a", store={"shards": 16}, listen=EXPOSED))
    core, edge, keys, tallies = cluster.cores[0], cluster.add_edge("eu"), {}, {name: [] for name in TENANTS}
    cluster.start()
    for name in (*TENANTS, "attacker"):
        cluster.apply_tenant(name, **({"limits": LIMITS} if name in TENANTS else {}))
        keys[name] = cluster.create_key(name, "--tenant", name, "--scope", "write,read,delete")
    readers = {name: core.with_key(key, cluster.tls()) for name, key in keys.items()}

    processes, p99s = multiprocessing.get_context("fork"), {}

    def run_tenant(name, results):
        (flags, promql, count, pause), over = TENANTS[name], threading.Event()
        access = "--keys", write_file(directory, f"{name}.key", keys[name]), "--ca", cluster.ca_file()
        # On Linux, a priority applies to one thread, and to the threads and processes that it starts afterwards.
        os.nice(LOWEST_PRIORITY if name == "noisy" else 0)
        with concurrent.futures.ThreadPoolExecutor(count) as pool:
            panels = [pool.submit(refresh, readers[name], promql, pause, over) for _ in range(count)]
            os.nice(LOWEST_PRIORITY)
            try:
                report = load(edge, options.seconds, *flags.split(), *access, fails=None)
            finally:
                over.set()
        results.put((name, report, sorted(ms for panel in panels for ms in panel.result())))

    print_head("phase", "tenant", "spans accepted", "requests refused", "p99 of writes, ms", "queries", "their p99, ms")
    # The attacker and each tenant have processes of their own, so that they do not delay the threads that measure.
    targets = readers["attacker"], edge.with_key(keys["attacker"], cluster.tls())
    attacker = processes.Process(target=attack, args=targets, daemon=True)
    for phase, count in PHASES.items():
        if "attacked" in phase:
            attacker.start()
        results = processes.Queue()
        for name in list(TENANTS)[:count]:
            processes.Process(target=run_tenant, args=(name, results), daemon=True).start()
        for name, report, times in sorted(results.get(timeout=options.seconds + 120) for _ in range(count)):
            tallies[name].append(report["tally"])
            p99s[phase, name] = {"writes": float(report["ack_ms"]["p99"]), "queries": times[len(times) * 99 // 100]}
            writes, queries = p99s[phase, name].values()
            answered = f"{sum(map(math.isfinite, times))} of {len(times)}"
            print_row(phase, name, report["acked_spans"], report["failed_requests"], writes, answered, queries)
    attacker.kill()
    for name in TENANTS:
        eventually(lambda name=name: stored_totals(readers[name]) == expected_totals(tallies[name]), every=2)
    print(f"\nAll totals are exact. The core's peak memory was {core.memory_mib('VmHWM'):.0f} MiB.")
    verdicts = Verdicts()
    for name in "first", "second":
        for what, alone in p99s["quiet", name].items():
            verdicts.add_limit(f"p99 of the {name} tenant's {what}", p99s["noisy", name][what], MAX_SLOWDOWN * alone)
    return 0 if verdicts.print() else 1


def refresh(client, promql, pause, over):
    """Repeats a query over the last five minutes. Returns the milliseconds of each, or infinity if it failed."""
    times = []
    while not over.wait(pause):
        times.append(math.inf)
        with contextlib.suppress(*FAILURES):
            reply = client.request(API, "GET", Query("", promql, 300, 10).path(int(time.time())))
            times[-1] = 1000 * reply.seconds if reply.status == 200 else math.inf
    return times


def attack(core, edge):
    """Repeats all attacks each second, until the process is killed."""

    def repeat(one, target):
        while True:
            with contextlib.suppress(*FAILURES):
                one(target)
            time.sleep(1)

    os.nice(LOWEST_PRIORITY)
    with attacks.unread_downloads(core), attacks.idle_connections(core):
        for name in ATTACKS_ON_CORE:
            threading.Thread(target=repeat, args=(getattr(attacks, name), core), daemon=True).start()
        repeat(attacks.large_groups, edge)
