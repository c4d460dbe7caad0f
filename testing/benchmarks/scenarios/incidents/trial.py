"""Runs the copies of the application through their faults, and polls Tributary for incidents meanwhile."""

import concurrent.futures
import contextlib
import sys
import threading
import time

from testing.benchmarks.scenarios.incidents.application import Application
from testing.benchmarks.scenarios.incidents.faults import draw_faults
from testing.benchmarks.scenarios.incidents.recording import Injection, Schedule, tee

FIRST_CALM_SECONDS, FAULT_SECONDS, CALM_SECONDS = 480, 180, 180
# Each copy begins its faults this much later than the one before, so that unrelated faults do not begin together.
STAGGER_SECONDS = 37
POLL_SECONDS, POLLED_RANGE_SECONDS = 2, 3600


def run(options, server, recording, directory):
    faults, stop = draw_faults(options.seed, options.kinds), threading.Event()
    with contextlib.ExitStack() as running:
        endpoint = running.enter_context(tee(recording, server))
        copies = [running.enter_context(Application(number, directory, endpoint)) for number in range(options.copies)]
        for application in copies:
            application.start()
        threads = running.enter_context(concurrent.futures.ThreadPoolExecutor(2 * len(copies)))
        running.callback(stop.set)
        runs = []
        for number, application in enumerate(copies):
            share, calm_seconds = faults[number :: len(copies)], FIRST_CALM_SECONDS + number * STAGGER_SECONDS
            threads.submit(application.send_traffic, options.seed, stop)
            runs.append(threads.submit(inject_faults, application, share, calm_seconds, options.time_scale, stop))
        injections = poll_until_done(server, recording, runs)
        names = {host: name for application in copies for host, name in application.names_by_host().items()}
        recording.write_schedule(Schedule(options.seed, options.time_scale, names, injections))


def inject_faults(application, faults, first_calm_seconds, time_scale, stop):
    """Injects the faults one after the other, and returns them with their times."""
    injections = []
    stop.wait(first_calm_seconds * time_scale)
    for fault in faults:
        if stop.is_set():
            break
        root, start = application.name(fault.component()), time.time()
        print(f"{time.strftime('%X')} {fault.kind} begins in {root}.", file=sys.stderr)
        with fault.injected(application):
            stop.wait(FAULT_SECONDS * time_scale)
        strength = fault.describe_strength()
        injections.append(Injection(fault.kind, fault.target, strength, application.suffix, root, start, time.time()))
        stop.wait(CALM_SECONDS * time_scale)
    return injections


def poll_until_done(server, recording, runs):
    """Returns the injections of all runs in the order of their starts, or raises the error of a run that fails."""
    while True:
        poll(server, recording)
        done, pending = concurrent.futures.wait(runs, POLL_SECONDS, concurrent.futures.FIRST_EXCEPTION)
        injections = [injection for finished in done for injection in finished.result()]
        if not pending:
            return sorted(injections, key=lambda injection: injection.start)


def poll(server, recording):
    now = int(time.time())
    try:
        incidents = server.api("services", start=now - POLLED_RANGE_SECONDS, end=now)["data"]["incidents"]
    except AssertionError as refusal:
        print(f"A poll has failed, and is skipped: {refusal}", file=sys.stderr)
    else:
        recording.add_poll(time.time(), incidents)
