"""CPU time, memory and queries for remote write, beside VictoriaMetrics.

Both stores get the same requests at the same time, with the metrics of machines that have 1,000 series each.
"""

import concurrent.futures
import contextlib
import http.client
import statistics
import subprocess
import time
from dataclasses import dataclass, replace

from testing.benchmarks.common import (
    REMOTE_WRITE_HEADERS,
    disk_mib,
    generator,
    print_comparison,
    print_comparison_head,
    read_requests,
    written_mib,
)
from testing.benchmarks.promql import Query, milliseconds
from testing.benchmarks.verdicts import Verdicts
from testing.harness import processes
from testing.harness.client import total
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.server import Server
from testing.harness.waiting import eventually

SERIES_PER_REQUEST = 10_000
CPU_SERIES_PER_REQUEST = 640
CONNECTIONS = 4
RETRY_SECONDS, PATIENCE_SECONDS = 1, 600
FLUSH_SECONDS = 13
QUERY_ROUNDS = 5


@dataclass(frozen=True)
class Load:
    series: int
    interval: int  # the seconds between two samples of a series
    seconds: int
    has_peer: bool = True

    def requests(self):
        """The number of requests in one interval."""
        return self.series // SERIES_PER_REQUEST

    def scrapes(self):
        return self.seconds // self.interval


LOADS = {
    "100k": Load(100_000, interval=5, seconds=600),
    "1m": Load(1_000_000, interval=30, seconds=600),
    "3m": Load(3_000_000, interval=30, seconds=1800, has_peer=False),
}


def add_arguments(parser):
    parser.add_argument("--series", nargs="+", choices=LOADS, default=list(LOADS), help="runs these loads")
    parser.add_argument("--seconds", type=int, help="the length of each load, in place of its own")


def main(options, directory, _):
    verdicts = Verdicts()
    for name in options.series:
        load = replace(LOADS[name], seconds=options.seconds or LOADS[name].seconds)
        with contextlib.ExitStack() as running:
            sides = [running.enter_context(Server(directory / name))]
            sides[0].start()
            if load.has_peer:
                sides.append(running.enter_context(stores.victoria_metrics(directory / name)))
            measure(load, sides, verdicts)
    return 0 if verdicts.print() else 1


def measure(load, sides, verdicts):
    core, peer = sides[0], "VictoriaMetrics" if load.has_peer else None
    title = f"{load.series:,} series every {load.interval} s"
    end, outcomes = send(load, sides)
    if peer:
        stores.flush(sides[1])
    # The edge passes samples on after it has acknowledged them, at the latest with its next flush.
    time.sleep(FLUSH_SECONDS)
    eventually(lambda: not core.counters("^tributary_edge_outbox_messages"), PATIENCE_SECONDS)

    def compare(what, figures, unit):
        print_comparison(f"{what}, {unit}", *figures)
        if peer:
            verdicts.add_comparison(f"{title}: {what}", *figures, peer, unit=unit)

    print_comparison_head(f"{title}, for {load.seconds} s", peer)
    compare("CPU time", [1000 * processes.cpu_seconds(side.process.pid) for side in sides], "ms")
    print_comparison("peak memory, MiB", *(processes.memory_mib(side.process.pid, "VmHWM") for side in sides))
    refusals = [sum(len(refused) for _, refused in of_side) for of_side in outcomes]
    delays = [1000 * max(seconds for seconds, _ in of_side) for of_side in outcomes]
    print_comparison("refusals", *refusals)
    print_comparison("slowest write, ms", *delays)
    print_comparison("the shards on disk, MiB", disk_mib(core.data / "shards"))
    print_comparison("written by the shards, MiB", written_mib(core))
    example = next((f", such as {refused[0]}" for _, refused in outcomes[0] if refused), "")
    verdicts.add(f"{title}: refusals in {load.seconds} s", f"{refusals[0]}{example}", "none", not refusals[0])
    verdicts.add_limit(f"{title}: the slowest write", delays[0], 1000 * load.interval)

    rate = f'sum by (instance) (rate(node_cpu_seconds_total{{mode!="idle"}}[{max(60, 4 * load.interval)}s]))'
    compare("`sum by (instance) (rate(…))`", query_times(sides, rate, end), "ms")
    if peer:
        print_comparison('`count({job="node"})`, ms', *query_times(sides, 'count({job="node"})', end))
    core.kill()
    print_comparison("restart after `kill -9`, s", core.start(PATIENCE_SECONDS))
    await_samples(load, core, end)


def send(load, sides):
    """Sends each request when its last scrape is over. Returns the end, and each side's results of `write`."""
    start, writes = int(time.time()) + 1, [[] for _ in sides]
    flags = f"--requests={load.requests()}", f"--interval={load.interval}", f"--scrapes={load.scrapes()}"
    with contextlib.ExitStack() as running:
        command = [generator(), "machines", *flags, f"--from={start}"]
        machines = running.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        pools = [running.enter_context(concurrent.futures.ThreadPoolExecutor(CONNECTIONS)) for _ in sides]
        for number, body in enumerate(read_requests(machines), 1):
            due = start + number * load.interval / load.requests()
            time.sleep(max(0, due - time.time()))
            for side, pool, of_side in zip(sides, pools, writes):
                of_side.append(pool.submit(write, side, body, due))
    assert machines.returncode == 0, "the generator has failed"
    return start + load.scrapes() * load.interval, [[one.result() for one in of_side] for of_side in writes]


def write(side, body, due):
    """Repeats a request until it is accepted. Returns the seconds since it was due, and the refusals."""
    refusals = []
    while time.time() < due + PATIENCE_SECONDS:
        try:
            reply = side.request(API, "POST", "/api/v1/write", body, REMOTE_WRITE_HEADERS)
            if reply.status == 204:
                return time.time() - due, refusals
            refusals.append(repr(reply))
        except (OSError, http.client.HTTPException) as error:
            refusals.append(repr(error))
        time.sleep(RETRY_SECONDS)
    raise AssertionError(f"a request was not accepted within {PATIENCE_SECONDS} s: {refusals[-1:]}")


def await_samples(load, core, end):
    """Waits until the core has every sample of one metric, which each request contains."""
    expected = CPU_SERIES_PER_REQUEST * load.requests() * load.scrapes()
    query = f"sum(count_over_time(node_cpu_seconds_total[{load.seconds + 1}s]))"

    def has_all():
        assert (stored := total(core.query(query, end))) == expected, f"{stored} of {expected} samples"
        return True

    eventually(has_all, PATIENCE_SECONDS, every=RETRY_SECONDS)


def query_times(sides, query, end):
    """The median of each side, after one round that warms it up."""
    rounds = [[milliseconds(side, Query("", query).path(end)) for side in sides] for _ in range(1 + QUERY_ROUNDS)]
    return [statistics.median(of_side) for of_side in zip(*rounds[1:])]
