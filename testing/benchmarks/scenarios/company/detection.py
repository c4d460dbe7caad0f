"""The CPU time of the search for incidents, and the time from an outage to its notification by a real Alertmanager."""

import concurrent.futures
import datetime
import itertools
import math
import re
import threading
import time

from testing.benchmarks.common import MIB, print_head, print_row
from testing.benchmarks.scenarios.company.data_set import announce, floor_to
from testing.harness import otlp, write_file
from testing.harness.alerts import alertmanager
from testing.harness.traffic import MINUTE

MAX_CPU_SHARE = 0.1
MAX_NOTIFIED_SECONDS = 2 * MINUTE
# A service counts as stopped only after five minutes with requests.
CALM_SECONDS = 6 * MINUTE
# The worst time for an outage is early in a step of the search: that step then has too many good requests to show it.
STEP_SECONDS, INTO_STEP_SECONDS = 30, 4
POLL_SECONDS = 0.02
SEARCHED = re.compile(r"^(\S+) .* incidents were searched .* duration=([\d.]+)(\w+)$", re.M)
SECONDS_PER_UNIT = {"s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9}
# The results are saved after that line.
SAVING_SECONDS = 0.02
REQUESTS_PER_SECOND = 5
# The default of the SDKs.
EXPORT_SECONDS = 5
OUTAGES = "fails", "stops"


def measure(run):
    """Two further services join the company. Later one fails all its requests, and the other serves none."""
    core, stop = run.core, threading.Event()
    core.await_examination()
    core.ctl_text("slo", "apply", write_file(run.directory, "slo.yaml", {"notify_incidents": True}))
    outage_at = floor_to(time.time() + CALM_SECONDS, STEP_SECONDS) + INTO_STEP_SECONDS
    # The data is kept, and the outages of earlier runs must not look like a habit.
    services = {outage: f"{outage}-{outage_at:.0f}" for outage in OUTAGES}
    announce(f"Measuring the search for incidents, and two outages in about {CALM_SECONDS} s")
    with (
        alertmanager(run.directory, core.alertmanager) as (_, webhook),
        concurrent.futures.ThreadPoolExecutor() as threads,
    ):

        def notified_after(service):
            alerts = [alert for alert in webhook.named("Incident") if alert["annotations"]["root"] == service]
            return alerts[0]["at"] - outage_at if alerts else math.inf

        def is_done():
            is_overdue = time.time() > outage_at + 2 * MAX_NOTIFIED_SECONDS
            return is_overdue or math.inf not in map(notified_after, services.values())

        sender = threads.submit(send_requests, core.receivers()[0], services, outage_at, stop)
        try:
            share = cpu_share_of_search(core, is_done)
        finally:
            stop.set()
        sender.result()

    problem = core.api("incidents")["data"]["examination"]["problem"]
    print_head("the search for incidents", "Tributary")
    print_row("memory, MiB", core.counters("^tributary_incident_search_bytes") / MIB)
    print_row("notifications", len(webhook.named("Incident")))
    run.verdicts.add("what is not examined for incidents", problem or "nothing", "nothing", not problem)
    what = "the core while it searches incidents"
    run.verdicts.add(what, f"{share:.1%} of a CPU", f"at most {MAX_CPU_SHARE:.0%}", share <= MAX_CPU_SHARE)
    for outage, service in services.items():
        run.verdicts.add_limit(f"a service {outage}: notified", notified_after(service), MAX_NOTIFIED_SECONDS, "s")


def send_requests(receiver, services, outage_at, stop):
    end = time.time()
    while not stop.wait(EXPORT_SECONDS):
        batch = []
        while end < time.time():
            batch.append(otlp.Span(services["fails"], "GET /", int(end * 1e9), status=0 if end < outage_at else 2))
            if end < outage_at:
                batch.append(otlp.Span(services["stops"], "GET /", int(end * 1e9)))
            end += 1 / REQUESTS_PER_SECOND
        otlp.post_until_acknowledged(receiver, otlp.as_protobuf(batch))


def cpu_share_of_search(core, is_done):
    """An upper bound: all CPU time of the core while the search runs, also that of rules and ingest."""
    samples = []
    while not is_done():
        samples.append((time.time(), core.cpu_seconds()))
        time.sleep(POLL_SECONDS)
    periods = list(periods_of_search(core))
    seconds = sum(
        cpu_after - cpu_before
        for (before, cpu_before), (after, cpu_after) in itertools.pairwise(samples)
        if any(start < after and before < end for start, end in periods)
    )
    assert seconds > 0, f"{core.log} shows no search"
    return seconds / (samples[-1][0] - samples[0][0])


def periods_of_search(core):
    """The start and the end of each piece of work. Polling the core's metrics for them would cost it CPU time."""
    for logged_at, duration, unit in SEARCHED.findall(core.log.read_text()):
        end = datetime.datetime.fromisoformat(logged_at).timestamp()
        yield end - float(duration) * SECONDS_PER_UNIT[unit], end + SAVING_SECONDS
