"""Random call graphs, and the requests that enter them."""

import math
from dataclasses import dataclass, field


@dataclass
class Call:
    operation: Operation
    probability: float
    repeats: int
    attempts: int
    is_required: bool


@dataclass
class Operation:
    """An endpoint of a service, or a query of a database. Its stages run in turn, and a stage's calls in parallel."""

    number: int
    service: str
    is_database: bool
    median_ms: float
    sigma: float
    outlier_share: float
    error_share: float
    stages: list[list[Call]] = field(default_factory=list)

    def draw_ms(self, random):
        """Draws the operation's own time: log-normal, with rare outliers from a Pareto distribution."""
        ms = self.median_ms * random.lognormvariate(0, self.sigma)
        if random.random() < self.outlier_share:
            ms += min(10_000, (30 + 4 * self.median_ms) * random.paretovariate(1.3))
        return ms


class System:
    """Services in layers behind one or two gateways. Calls lead only to deeper layers and to databases."""

    def __init__(self, random, services):
        self.operations = []
        self.network_ms = log_uniform(random, 0.3, 3)
        names = [f"service-{number:02}" for number in random.sample(range(services), services)]
        gateways = random.choice([1, 1, 2])
        self.routes = [route for name in names[:gateways] for route in self.add(random, name, random.randint(3, 6))]
        self.weights = [log_uniform(random, 1, 20) for _ in self.routes]
        inner = names[gateways:]
        depth = random.randint(2, 4)
        callers = list(self.routes)
        for layer in range(depth):
            added = []
            for name in inner[layer::depth]:
                operations = self.add(random, name, random.choice([1, 1, 1, 1, 2, 2, 3]))
                is_shared = random.random() < 0.2
                for operation in operations:
                    for caller in random.sample(callers, random.randint(2, 3) if is_shared else 1):
                        connect(random, caller, operation)
                added += operations
            callers += added
        databases = [f"database-{number}" for number in range(max(2, services // 5))]
        for name in random.sample(inner, len(inner) * 2 // 5):
            database = random.choice(databases)
            for caller in [operation for operation in callers if operation.service == name]:
                connect(random, caller, self.add(random, database, 1, is_database=True)[0])

    def add(self, random, service, count, is_database=False):
        typical_ms = log_uniform(random, 0.8, 20) if is_database else log_uniform(random, 1.5, 50)
        for _ in range(count):
            operation = Operation(
                number=len(self.operations),
                service=service,
                is_database=is_database,
                median_ms=typical_ms * random.lognormvariate(0, 0.6),
                sigma=log_uniform(random, 0.25, 1.1),
                outlier_share=log_uniform(random, 0.0005, 0.015),
                error_share=log_uniform(random, 0.0005, 0.015) if random.random() < 0.25 else 0,
            )
            self.operations.append(operation)
        return self.operations[-count:]

    def requests(self, random, per_minute, length_s):
        """Yields the time in ms and the route of each request. The rate swings slowly around `per_minute`."""
        swing = random.uniform(0, 0.35)
        period_ms = random.uniform(10, 60) * 60_000
        phase = random.uniform(0, math.tau)
        now = 0
        while (now := now + random.expovariate(per_minute * (1 + swing) / 60_000)) < length_s * 1000:
            if random.uniform(0, 1 + swing) < 1 + swing * math.sin(phase + math.tau * now / period_ms):
                yield now, random.choices(self.routes, self.weights)[0]


def connect(random, caller, operation):
    call = Call(
        operation=operation,
        probability=random.uniform(0.1, 0.8) if random.random() < 0.3 else 1,
        repeats=random.randint(2, 6) if random.random() < 0.12 else 1,
        attempts=2 if random.random() < 0.15 else 1,
        is_required=random.random() < 0.85,
    )
    if caller.stages and random.random() < 0.45:
        random.choice(caller.stages).append(call)
    else:
        caller.stages.append([call])


def log_uniform(random, low, high):
    return math.exp(random.uniform(math.log(low), math.log(high)))
