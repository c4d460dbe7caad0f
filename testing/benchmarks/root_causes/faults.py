"""The simulated faults."""

import math

from testing.benchmarks.root_causes.system import log_uniform

# Each kind with its number of scenarios among 60.
KINDS = {
    "cpu": 9,
    "delay": 7,
    "network-delay": 7,
    "packet-loss": 3,
    "slow-database": 6,
    "database-locks": 2,
    "one-operation": 5,
    "slow-share": 4,
    "pauses": 4,
    "ramp": 4,
    "errors": 4,
    "database-errors": 1,
    "timeouts": 2,
    "outage": 2,
}


class Fault:
    """A fault of the service that has `operation`. Its strength follows the latency of the requests that reach it."""

    def __init__(self, random, kind, schedule, operation, request_ms):
        self.random = random
        self.kind = kind
        self.schedule = schedule
        self.operation = operation
        self.root = operation.service
        self.delay_ms = min(3000, max(20, request_ms * log_uniform(random, 0.3, 6)))
        self.factor = min(40, 2 + self.delay_ms / operation.median_ms / 2)
        self.share = random.uniform(0.15, 0.6)
        self.period_ms = random.uniform(4000, 20_000)
        self.timeout_ms = random.choice([1000, 2000, 5000])

    def added_ms(self, operation, now, own_ms):
        """The time that the fault adds to an operation's own time."""
        if not self.applies(operation.service, now):
            return 0
        jitter = self.random.lognormvariate(0, 0.15)
        is_hit = self.random.random() < self.share
        match self.kind:
            case "cpu" | "slow-database":
                return own_ms * (self.factor - 1) * self.random.lognormvariate(-0.18, 0.6)
            case "delay":
                return self.delay_ms * jitter
            case "one-operation" if operation is self.operation:
                return 1.5 * self.delay_ms * jitter
            case "slow-share" if is_hit:
                return 2 * self.delay_ms * jitter
            case "database-locks" if is_hit:
                return self.random.expovariate(1 / (3 * self.delay_ms))
            case "pauses":
                return max(0, self.share / 2 * self.period_ms - now % self.period_ms)
            case "ramp":
                progress = (now / 1000 - self.schedule.start_s) / (self.schedule.end_s - self.schedule.start_s)
                return 2 * progress * self.delay_ms * jitter
            case "timeouts" if is_hit:
                return self.timeout_ms * self.random.uniform(1.2, 4)
        return 0

    def sending_ms(self, sender, now):
        """The time that the fault adds to a request or a response that leaves `sender`, as netem does."""
        if not self.applies(sender, now):
            return 0
        if self.kind == "network-delay":
            return self.delay_ms / 2 * self.random.uniform(0.85, 1.15)
        if self.kind == "packet-loss":
            losses = int(math.log(1 - self.random.random(), self.share * 0.7))
            return 200 * (2 ** min(losses, 6) - 1)
        return 0

    def fails(self, service, now):
        return self.kind.endswith("errors") and self.applies(service, now) and self.random.random() < 1.5 * self.share

    def refuses(self, service, now):
        return self.kind == "outage" and self.applies(service, now)

    def deadline(self, callee, now):
        return now + self.timeout_ms if self.kind == "timeouts" and callee == self.root else math.inf

    def applies(self, service, now):
        return service == self.root and self.schedule.is_during(now)
