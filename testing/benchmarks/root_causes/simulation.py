"""Simulated scenarios. Each request has a seed, so that it can be run with and without the fault."""

import math
import statistics
from random import Random

from testing.benchmarks.root_causes.faults import Fault
from testing.benchmarks.root_causes.recording import MINIMUM_AFFECTED_REQUESTS, Schedule, Span, record
from testing.benchmarks.root_causes.system import System, log_uniform


def simulate(random, kind, per_minute):
    """Draws systems and faults until a fault matters to users. The rate rises slowly if it is too low for that."""
    services = round(10 * 4 ** (random.random() ** 2.2))
    while True:
        system = System(random, services)
        schedule = Schedule.draw(random)
        simulation = Simulation(random, system)
        requests = [(*request, random.random()) for request in system.requests(random, per_minute, schedule.length_s)]
        during = [request for request in requests if schedule.is_during(request[0])]
        per_minute = min(200, per_minute * 1.01)
        operation = draw_operation(random, system, kind)
        fault = Fault(random, "none", schedule, operation, 0)
        healthy = [simulation.trace(fault, *request) for request in during]
        reaching = [trace[-1] for trace in healthy if any(fault.root in span[:2] for span in trace)]
        if len(reaching) < MINIMUM_AFFECTED_REQUESTS:
            continue
        fault = Fault(random, kind, schedule, operation, statistics.median(span.end - span.start for span in reaching))
        faulty = {request[0]: simulation.trace(fault, *request) for request in during}
        harms = [harm(old[-1], new[-1]) for old, new in zip(healthy, faulty.values())]
        harms = [value for value in harms if value > 0.01]
        if len(harms) >= MINIMUM_AFFECTED_REQUESTS and statistics.median(harms) >= 0.3:
            traces = [faulty.get(request[0]) or simulation.trace(fault, *request) for request in requests]
            return record(system, schedule, traces, kind, fault.root, len(harms), is_real=False)


def draw_operation(random, system, kind):
    candidates = {}
    for operation in system.operations:
        if operation.is_database == ("database" in kind):
            if kind not in ("outage", "timeouts") or operation not in system.routes:
                candidates.setdefault(operation.service, []).append(operation)
    groups = [group for group in candidates.values() if kind != "one-operation" or len(group) > 1]
    return random.choice(random.choice(groups))


def harm(healthy, faulty):
    """The share by which the fault made a request slower, or infinity if it made the request fail."""
    if faulty.has_failed and not healthy.has_failed:
        return math.inf
    return (faulty.end - healthy.end) / (healthy.end - healthy.start)


class Simulation:
    """Runs requests through a system in which each service's speed drifts a little, as on a shared machine."""

    def __init__(self, random, system):
        self.system = system
        self.drifts = {
            operation.service: (log_uniform(random, 0.02, 0.2), random.uniform(3, 40) * 60_000, random.random())
            for operation in system.operations
        }

    def trace(self, fault, now, route, seed):
        self.fault = fault
        self.random = Random(seed)
        self.spans = []
        self.serve(route, now)
        return self.spans

    def serve(self, operation, start):
        amplitude, period_ms, phase = self.drifts[operation.service]
        own_ms = operation.draw_ms(self.random) * (1 + amplitude * math.sin(math.tau * (start / period_ms + phase)))
        own_ms += self.fault.added_ms(operation, start, own_ms)
        now = start + own_ms
        has_failed = self.random.random() < operation.error_share or self.fault.fails(operation.service, start)
        for stage in operation.stages:
            if not has_failed:
                results = [self.call(operation.service, call, now) for call in stage]
                now = max(end for end, _ in results)
                has_failed = any(failed for _, failed in results)
        if not operation.is_database:
            self.spans.append(Span(operation.service, None, start, now, own_ms, has_failed))
        return now, has_failed

    def call(self, caller, call, now):
        if self.random.random() < call.probability:
            for _ in range(self.random.randint(1, call.repeats)):
                for _ in range(call.attempts):
                    now, has_failed = self.send(caller, call.operation, now)
                    if not has_failed:
                        break
                if has_failed:
                    return now, call.is_required
        return now, False

    def send(self, caller, operation, start):
        callee = operation.service
        network_ms = self.system.network_ms * self.random.lognormvariate(0, 0.5)
        arrival = start + network_ms / 2 + self.fault.sending_ms(caller, start)
        reply, has_failed = (arrival, True) if self.fault.refuses(callee, start) else self.serve(operation, arrival)
        received = reply + network_ms / 2 + self.fault.sending_ms(callee, reply)
        end = min(received, self.fault.deadline(callee, start))
        has_failed = has_failed or end < received
        server_ms = 0 if operation.is_database else max(0, min(reply, end) - arrival)
        self.spans.append(Span(caller, callee, start, end, end - start - server_ms, has_failed))
        return end, has_failed
