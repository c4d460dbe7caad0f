"""The time of dashboard queries, beside a VictoriaMetrics with the same samples."""

import contextlib
import json
import re
import statistics
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path

from testing import builds
from testing.benchmarks import history
from testing.benchmarks.common import print_comparison, print_comparison_head
from testing.harness import otlp, processes
from testing.harness.client import CALLS, LATENCY, http_request
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.server import Server
from testing.harness.traffic import DAY, HOUR, MINUTE
from testing.harness.waiting import eventually

RATE = f"sum by (service_name) (rate({CALLS}[5m]))"
ERROR_RATE = f'sum by (service_name) (rate({CALLS}{{status_code="STATUS_CODE_ERROR"}}[5m]))'


@dataclass
class Query:
    what: str
    promql: str
    seconds: int = 0  # The length of the range, or 0 for an instant query.
    step: int = 15
    age: int = 0  # The seconds from the end of the range to the end of the data.
    is_aligned: bool = False  # Whether the range ends at a multiple of the step, as Grafana's do.

    def path(self, end):
        end -= self.age + (end % self.step if self.is_aligned else 0)
        times = {"start": end - self.seconds, "end": end, "step": self.step} if self.seconds else {"time": end}
        form = urllib.parse.urlencode({"query": self.promql, **times, "nocache": 1})
        return f"/api/v1/{'query_range' if self.seconds else 'query'}?{form}"


def p99(labels="service_name", selector="", range="5m"):
    return f"histogram_quantile(0.99, sum by (le, {labels}) (rate({LATENCY}{selector}[{range}])))"


def panel(days, minutes):
    """The p99 by service as Grafana asks for it, with `$__rate_interval`."""
    promql = p99(range=f"{minutes * MINUTE + 15}s")
    return Query(f"p99 by service, {days}d at {minutes}m", promql, days * DAY, minutes * MINUTE, is_aligned=True)


def increase(days):
    return Query(f"increase by service over {days}d, instant", f"sum by (service_name) (increase({CALLS}[{days}d]))")


LAST_HOUR = Query("p99 by service, the last hour at 15s", p99(), HOUR)
OLD_HOUR = Query("p99 by service, an hour that is a week old, at 15s", p99(), HOUR, age=7 * DAY + 4 * HOUR)
SCENARIOS = {
    "many": (history.Shape(200, 8151, 7 * MINUTE, range(1, 5)), [
        LAST_HOUR,
        Query("p99 by service, instant", p99()),
        Query("p99 of one service, 15m at 15s", p99(selector='{service_name="service-007"}'), 15 * MINUTE),
        Query("rate by service, 1h at 15s", RATE, HOUR),
        Query("error ratio by service, instant", f"{ERROR_RATE} / {RATE}"),
        Query("number of groups, instant", f"count({CALLS})"),
    ]),
    "overview": (history.Shape(200, 8151, 2 * HOUR, range(1, 5), callees=5), [LAST_HOUR]),
    "long": (history.Shape(6, 60, 11 * HOUR, range(5, 16)), [
        Query("p99 by service, 11h at 1m", p99(), 11 * HOUR, MINUTE),
        Query("p99 by service and operation, 11h at 1m", p99("service_name, span_name"), 11 * HOUR, MINUTE),
        Query("rate of every bucket, 11h at 1m", f"rate({LATENCY}[5m])", 11 * HOUR, MINUTE),
        LAST_HOUR,
        Query("p99 by service, an hour that is 9h old, at 15s", p99(), HOUR, age=9 * HOUR),
    ]),
    "busy": (history.Shape(20, 200, 12 * HOUR, range(20, 21)), [
        LAST_HOUR,
        Query("p99 by service, 12h at 1m", p99(), 12 * HOUR, MINUTE),
        Query("buckets by service, 12h at 1m", f"sum by (le, service_name) (rate({LATENCY}[5m]))", 12 * HOUR, MINUTE),
        Query("rate by service, 12h at 1m", RATE, 12 * HOUR, MINUTE),
    ]),
    "week": (history.Shape(20, 200, 7 * DAY, range(1, 3)), [panel(7, 15), increase(7)]),
    "month": (history.Shape(20, 200, 28 * DAY, range(1, 3)), [
        panel(1, 2),
        panel(7, 15),
        panel(28, 60),
        increase(28),
        Query("p99 by service, 28d at 3610s, without summaries", p99(range="3615s"), 28 * DAY, 3610),
    ]),
    "year": (history.Shape(20, 200, 365 * DAY, range(1, 3)), [panel(30, 60), panel(365, 720), LAST_HOUR, OLD_HOUR]),
}  # fmt: skip


def add_arguments(parser):
    parser.add_argument("scenarios", nargs="*", default=["many", "long"], help=" ".join(SCENARIOS))
    parser.add_argument("--rounds", type=int, default=7, help="how often each query is sent; the first time is ignored")
    parser.add_argument("--alone", action="store_true", help="leaves out VictoriaMetrics, as month and year always do")


def main(options, directory, _):
    for name, (shape, queries) in [(name, SCENARIOS[name]) for name in options.scenarios]:
        with contextlib.ExitStack() as running:
            sides, end = [running.enter_context(Server(directory / name))], int(time.time()) // 10 * 10
            spans = fill(sides[0], shape, end)
            if not options.alone and shape.seconds <= 7 * DAY:
                sides.append(running.enter_context(stores.victoria_metrics(directory / name)))
                copy_samples(*sides, shape, end)
            print_comparison_head(
                f"{name}: {spans:,} spans of {shape.groups:,} groups", sides[1:] and "VictoriaMetrics"
            )
            measure(sides, queries, end, options.rounds)


def fill(server, shape, end):
    """Starts Tributary, gives it its history, and returns the number of spans."""
    spans = 0
    if shape.seconds > 28 * DAY:  # Sending this many spans would take hours, so they are written into the store.
        flags = f"--dir={server.directory}", f"--services={shape.services}", f"--groups={shape.groups}", f"--end={end}"
        command = [builds.provide("long-history"), *flags, f"--days={shape.seconds // DAY}"]
        spans = int(processes.run(command, timeout=None).stdout)
    server.start()
    for count, body in () if spans else history.requests(shape, end):
        eventually(lambda body=body: otlp.post(server, body, otlp.PROTOBUF).status == 200)
        spans += count
    server.await_total(f"sum({CALLS})", spans, end, seconds=900)
    if shape.seconds > DAY:  # Normally the head has at most four hours, but here days have arrived at once.
        server.request(API, "POST", "/api/v1/admin/tsdb/checkpoint")
        time.sleep(5)
    return spans


def copy_samples(ours, theirs, shape, end):
    names, seconds, copied = '__name__=~"llm_traces_span_metrics_.+"', shape.seconds + MINUTE, 0
    for service in map(history.service_name, range(shape.services)):
        lines = []
        for labels, samples in ours.raw_samples(f'{{{names},service_name="{service}"}}', end - seconds, end).items():
            times, values = [round(at * 1000) for at, _ in samples], [value for _, value in samples]
            lines.append(json.dumps({"metric": dict(labels), "timestamps": times, "values": values}))
            copied += len(samples)
        assert theirs.request(API, "POST", "/api/v1/import", "\n".join(lines)).status == 204
    stores.flush(theirs)
    theirs.await_total(f"sum(count_over_time({{{names}}}[{seconds}s]))", copied, end)


def measure(sides, queries, end, rounds):
    pids = [side.process.pid for side in sides]

    def are_idle():
        before = sum(map(processes.cpu_seconds, pids))
        time.sleep(2)
        return sum(map(processes.cpu_seconds, pids)) - before < 0.1

    eventually(are_idle, 900)
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets the peak of its memory.
    before = list(map(processes.cpu_seconds, pids))
    for query in queries:
        times = [[milliseconds(side, query.path(end)) for side in sides] for _ in range(rounds)]
        print_comparison(f"{query.what}, ms", *map(statistics.median, zip(*times[1:])))
    print_comparison("CPU for all queries, s", *(processes.cpu_seconds(pid) - cpu for pid, cpu in zip(pids, before)))
    print_comparison("peak memory, MiB", *(processes.memory_mib(pid, "VmHWM") for pid in pids))
    overview = [milliseconds(sides[0], f"/api/v1/services?start={end - HOUR}&end={end}") for _ in range(rounds)]
    print_comparison("the web UI's overview of the last hour, ms", statistics.median(overview[1:]))


def milliseconds(client, path):
    reply = http_request(client.port(API), "GET", path, timeout=600)
    assert reply.status == 200 and re.search(b'"(metric|service)"', reply.body), f"{path}: {reply}"
    return 1000 * reply.seconds
