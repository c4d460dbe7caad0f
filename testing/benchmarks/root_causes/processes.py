"""Scenarios with a process for each service on loopback, in which a hog shares the CPU quota of one service.

Handlers burn CPU for their own time, and databases sleep. Everything runs `SPEED` times as fast as it is recorded.
"""

import contextlib
import multiprocessing
import os
import pickle
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from testing.benchmarks.root_causes.faults import Fault
from testing.benchmarks.root_causes.recording import MINIMUM_AFFECTED_REQUESTS, Schedule, Span, record
from testing.benchmarks.root_causes.simulation import Simulation, draw_operation
from testing.benchmarks.root_causes.system import System, log_uniform

SPEED = 40


def measure(seed):
    """Runs systems until the hog has made enough requests slower by 30 %."""
    random = Random(seed)
    for _ in range(5):
        system, schedule, requests, root = draw_scenario(random)
        try:
            traces = Cluster(system).run(schedule, requests, root, quota_us=random.randint(1500, 2500))
        except (OSError, EOFError) as error:
            print(f"A run with the seed {seed} failed, and is replaced: {error!r}")
            continue
        reaching = [trace for trace in traces if any(span.service == root for span in trace)]
        before = [trace for trace in reaching if schedule.is_before(trace[-1].start)]
        during = [trace for trace in reaching if schedule.is_during(trace[-1].start)]
        # A request counts as affected if it spent more time in the root than 95 % of the calm ones.
        limit_ms = statistics.quantiles([charged_ms(trace, root) for trace in before], n=20)[-1]
        affected = [trace for trace in during if charged_ms(trace, root) > limit_ms]
        if len(affected) >= MINIMUM_AFFECTED_REQUESTS and median_ms(during) >= 1.3 * median_ms(before):
            return record(system, schedule, traces, "cpu-hog", root, len(affected), is_real=True)
    raise RuntimeError(f"No hog affected enough requests with the seed {seed}. Try again on a quieter machine.")


def draw_scenario(random):
    """Draws until a simulation shows that enough requests reach the root, because a real run is expensive."""
    while True:
        system = System(random, random.randint(10, 14))
        schedule = Schedule.draw(random)
        requests = list(system.requests(random, log_uniform(random, 4, 10), schedule.length_s))
        fault = Fault(random, "none", schedule, draw_operation(random, system, "cpu"), 0)
        simulation = Simulation(random, system)
        traces = [simulation.trace(fault, now, route, now) for now, route in requests if schedule.is_during(now)]
        if sum(charged_ms(trace, fault.root) > 0 for trace in traces) >= 3 * MINIMUM_AFFECTED_REQUESTS:
            return system, schedule, requests, fault.root


def charged_ms(trace, service):
    return sum(span.own_ms for span in trace if (span.callee or span.service) == service)


def median_ms(traces):
    return statistics.median(trace[-1].end - trace[-1].start for trace in traces)


class Cluster:
    """The processes of a system. A request is an operation's number, and its response has the spans that it caused."""

    def __init__(self, system):
        self.system = system
        services = {operation.service for operation in system.operations}
        self.listeners = {service: socket.create_server(("127.0.0.1", 0)) for service in services}
        self.origin = time.monotonic() + 1

    def run(self, schedule, requests, root, quota_us):
        with contextlib.ExitStack() as stack:
            # The high weight shields the services from other work on the machine.
            everything = create_cgroup(stack, Path(f"/sys/fs/cgroup/cpu/root-causes-{os.getpid()}"), shares=100_000)
            limited = create_cgroup(stack, everything / "limited", cfs_period_us=10_000, cfs_quota_us=quota_us)
            for service, listener in self.listeners.items():
                stack.enter_context(listener)
                start_process(stack, limited if service == root else everything, self.listen, listener)
            start_process(stack, limited, self.hog, schedule)
            responses = []
            with ThreadPoolExecutor(64) as pool:
                for start, route in requests:
                    self.sleep_until(start)
                    responses.append(pool.submit(self.request, route))
            return [response.result() for response in responses]

    def hog(self, schedule):
        self.sleep_until(schedule.start_s * 1000)
        while self.now() < schedule.end_s * 1000:
            pass

    def listen(self, listener):
        self.random = Random()
        self.pool = ThreadPoolExecutor(256)
        # Handlers wait for calls, so they would deadlock in a full pool that they shared with them.
        handlers = ThreadPoolExecutor(256)
        while True:
            handlers.submit(self.serve, listener.accept()[0])

    def serve(self, connection):
        with connection:
            start = self.now()
            operation = self.system.operations[connection.recv(1)[0]]
            seconds = operation.draw_ms(self.random) / 1000 / SPEED
            if operation.is_database:
                time.sleep(seconds)
            else:
                until = time.thread_time() + seconds
                while time.thread_time() < until:
                    pass
            spans = []
            has_failed = self.random.random() < operation.error_share
            for stage in operation.stages:
                if not has_failed:
                    run = self.pool.map if len(stage) > 1 else map
                    has_failed = any(list(run(lambda call: self.call(operation.service, call, spans), stage)))
            end = self.now()
            own_ms = end - start - covered_ms([span for span in spans if span.service == operation.service])
            connection.sendall(pickle.dumps([*spans, Span(operation.service, None, start, end, own_ms, has_failed)]))

    def call(self, caller, call, spans):
        if self.random.random() < call.probability:
            for _ in range(self.random.randint(1, call.repeats)):
                start = self.now()
                response = self.request(call.operation)
                end = self.now()
                server = response.pop() if call.operation.is_database else response[-1]
                own_ms = end - start - (server.end - server.start if response else 0)
                spans.extend([*response, Span(caller, server.service, start, end, own_ms, server.has_failed)])
                if server.has_failed:
                    return call.is_required
        return False

    def request(self, operation):
        with socket.create_connection(self.listeners[operation.service].getsockname(), timeout=10) as connection:
            connection.sendall(bytes([operation.number]))
            return pickle.load(connection.makefile("rb"))

    def now(self):
        return (time.monotonic() - self.origin) * 1000 * SPEED

    def sleep_until(self, ms):
        time.sleep(max(0, ms - self.now()) / 1000 / SPEED)


def covered_ms(spans):
    covered = 0
    position = 0
    for span in sorted(spans, key=lambda span: span.start):
        covered += max(0, span.end - max(position, span.start))
        position = max(position, span.end)
    return covered


def create_cgroup(stack, path, **settings):
    path.mkdir()
    stack.callback(path.rmdir)
    for name, value in settings.items():
        (path / f"cpu.{name}").write_text(str(value))
    return path


def start_process(stack, cgroup, target, argument):
    process = multiprocessing.get_context("fork").Process(target=target, args=[argument])
    process.start()
    stack.callback(process.join)
    stack.callback(process.kill)
    (cgroup / "cgroup.procs").write_text(str(process.pid))
