"""The slowest write and the slowest query around midnight UTC, when the shards finish a day.

A new core gets one day of the data set. libfaketime sets the clock of its processes to just before the last midnight.
"""

import concurrent.futures
import itertools
import time
from dataclasses import replace

from testing.benchmarks.common import ack_buckets, ack_ms, print_head, print_row
from testing.benchmarks.promql import milliseconds
from testing.benchmarks.scenarios.company.core import Core
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.benchmarks.scenarios.company.queries import ONE_SERVICE, graph, rate
from testing.harness import otlp
from testing.harness.traffic import DAY, HOUR, MINUTE
from testing.harness.waiting import eventually

# The time before midnight in which the core starts and reaches its steady state.
LEAD_SECONDS = 6 * MINUTE
PROBE_SECONDS = 0.25
QUERY = graph("request rate of one service by operation", rate("span_name", ONE_SERVICE), 1)


def measure(run):
    data_set = replace(run.data_set, seconds=run.data_set.peer_seconds(), otlp_seconds=MINUTE)
    midnight = floor_to(time.time(), DAY)
    with Core(data_set, run.directory / "midnight") as core:
        # The first history may take up to an hour.
        for seconds in HOUR, LEAD_SECONDS:
            core.set_clock(midnight - seconds)
            core.load_history(fresh=False)
        with core.traffic(run.options.speed):
            first = int(core.now() - midnight) // MINUTE + 1
            assert first < 0, "the core reached its steady state too late for midnight"
            columns = "OTLP request, ms", "batch, at most ms", f"{QUERY.what}, ms", "% of a CPU"
            print_head("the slowest in the minute from", *columns)
            rows = []
            for minute in range(first, run.options.minutes):
                start = midnight + minute * MINUTE
                time.sleep(max(0, start - core.now()))
                rows.append(probe(core, start + MINUTE))
                print_row(time.strftime("%H:%M", time.gmtime(start)), *rows[-1])
            print_row("all", *map(max, zip(*rows)))


def probe(core, until):
    """Writes and queries up to a time. Returns the slowest of each, and the core's use of the CPU."""
    receivers = itertools.cycle(core.receivers())

    def write():
        body = otlp.as_protobuf([otlp.Span("probe", "write", int(core.now() * 1e9))])
        began, receiver = time.monotonic(), next(receivers)
        eventually(lambda: otlp.post(receiver, body, otlp.PROTOBUF).status == 200)
        return 1000 * (time.monotonic() - began)

    def slowest(request):
        times = [request()]
        while core.now() + PROBE_SECONDS < until:
            time.sleep(PROBE_SECONDS)
            times.append(request())
        return max(times)

    acks = {receiver: ack_buckets(receiver) for receiver in core.receivers()}
    began, cpu = time.monotonic(), core.cpu_seconds()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        writes, queries = threads.map(slowest, [write, lambda: milliseconds(core, QUERY.path(int(core.now())))])
    batches = max(ack_ms(receiver, before, 1) for receiver, before in acks.items())
    return writes, batches, queries, 100 * (core.cpu_seconds() - cpu) / (time.monotonic() - began)
