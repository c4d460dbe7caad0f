"""What /api/v1/causes reports for generated services with and without an incident.

A service has 5 to 60 operations in 2 to 5 regions, each at its own stage of a rollout. Its failures have one of two
status codes, and their rates drift from hour to hour. In an incident, 2 to 40 % more of the requests with one to three
labels fail during the last 20 minutes. The services are the same in each run, since the targets are statistical.
"""

import math
import random
from collections import Counter, defaultdict
from typing import NamedTuple

from testing.harness import traffic
from testing.harness.server import Server
from testing.harness.traffic import HOUR, MINUTE, Mix

CODE, METHOD = "http.response.status_code", "http.request.method"
CONFIG = {"edge": {"dimensions": ["region", "service.version", "pod", METHOD, CODE]}, "store": {"shards": 4}}
REGIONS = ("eu-west", "eu-north", "us-east", "us-west", "asia")
# Requests that succeed have no code, which saves a third of the bytes.
OUTCOMES = (None, "500", "503")
LEAST_REQUESTS, MOST_REQUESTS = 5000, 50_000  # of a service in an hour
INCIDENT_SECONDS, LEAST_ADDITIONAL_FAILURES = 20 * MINUTE, 20
LEAST_EXACT_SHARE, MOST_FALSE_SHARE = 0.9, 0.01


def test_incidents_are_named_exactly_and_other_services_get_no_report(tmp_path, scale):
    verdicts, incidents = Counter(), 15 * scale
    for first in range(0, 2 * incidents, 30):
        services, end = [Service(number) for number in range(first, first + 30)], traffic.last_complete_minute()
        with Server(tmp_path / str(first), config=CONFIG) as server:
            server.start()
            sender = traffic.Sender(server)
            for service in services:
                service.send(sender, end)
            sender.finish()
            server.await_examined()
            for service in services:
                causes = server.api("causes", service=service.name, start=end - HOUR, end=end)["data"]["causes"]
                verdicts[service.verdict(causes)] += 1
                print(service.name, service.incident, [cause["text"] for cause in causes])
                for cause in causes:
                    counts = [cause[name] for name in ("count", "requests", "earlierCount", "earlierRequests")]
                    assert counts == service.counts_as_sent(cause), cause
    print(verdicts)
    assert verdicts["exactly"] >= int(LEAST_EXACT_SHARE * incidents)
    assert verdicts["false"] <= math.ceil(MOST_FALSE_SHARE * incidents)


class Operation(NamedTuple):
    name: str
    method: str
    # Both of these are pairs, for the earlier hour and the last one. The rates are by status code.
    weights: tuple
    failure_rates: tuple


class Instance(NamedTuple):
    attributes: tuple
    weights: tuple
    failure_factor: float


class Service:
    """A generated service, whose number is its seed. Those with an odd number have an incident.

    A group is a pair of indexes: one into `instances`, and one into `kinds`, the pairs of an operation and an outcome.
    """

    def __init__(self, number):
        self.name, self.rng = f"service-{number}", random.Random(number)
        self.instances = list(self.make_instances())
        self.operations = [self.make_operation(rank) for rank in range(1, self.rng.randint(5, 60) + 1)]
        self.kinds = [(operation, code) for operation in self.operations for code in OUTCOMES]
        whole = math.prod(sum(part.weights[0] for part in parts) for parts in (self.instances, self.operations))
        self.scale = log_uniform(self.rng, LEAST_REQUESTS, MOST_REQUESTS) / whole
        self.labels = {
            (at, index): self.labels_of(instance, *kind)
            for at, instance in enumerate(self.instances)
            for index, kind in enumerate(self.kinds)
        }
        # The groups of failures, of all combinations that have requests in the last hour.
        self.current = {
            (at, index) for at, index in self.labels if self.instances[at].weights[1] and self.kinds[index][1]
        }
        self.incident, self.raised_by = self.choose_incident() if number % 2 else (None, 0)
        self.sent = []  # the second, the instance, and the counts by kind

    def make_instances(self):
        rng = self.rng
        versions, pods = rng.randint(1, 3), 5 if rng.random() < 1 / 3 else 0
        for region in rng.sample(REGIONS, rng.randint(2, 5)):
            size, failure_factor = rng.uniform(0.2, 1), rng.lognormvariate(0, 0.3)
            # A region has two halves. Each step of a rollout moves one of them to the next version.
            steps = sorted(rng.randrange(2 * versions - 1) for _ in range(2))
            for version in range(versions):
                weights = tuple(size / 2 * [step // 2, (step + 1) // 2].count(version) for step in steps)
                common = (("region", region), ("service.version", f"1.{version}"))
                own = [(("pod", f"{region}-{version}-{pod}"),) for pod in range(pods)] or [()]
                yield from (Instance(common + more, weights, failure_factor) for more in own if any(weights))

    def make_operation(self, rank):
        rng = self.rng
        rates, drift = {code: log_uniform(rng, 0.00025, 0.01) for code in OUTCOMES[1:]}, rng.lognormvariate(0, 0.1)
        return Operation(
            f"op{rank}",
            rng.choice(("GET", "POST", "PUT")),
            (1 / rank, rng.lognormvariate(0, 0.1) / rank),
            (rates, {code: rate * drift for code, rate in rates.items()}),
        )

    @staticmethod
    def labels_of(instance, operation, code):
        attributes = [("span.name", operation.name), (METHOD, operation.method), *instance.attributes, (CODE, code)]
        return frozenset((key.replace(".", "_"), value) for key, value in attributes if value)

    def select(self, labels):
        return {group for group in self.current if labels <= self.labels[group]}

    def choose_incident(self):
        """Returns its labels, and what it adds to the failure rate of each of their groups."""
        candidates = sorted(self.current)
        while True:
            labels = frozenset(
                self.rng.sample(sorted(self.labels[self.rng.choice(candidates)]), self.rng.randint(1, 3))
            )
            groups = self.select(labels)
            raised_by = log_uniform(self.rng, 0.02, 0.4) / len({self.kinds[index][1] for _, index in groups})
            hourly = self.scale * sum(
                self.instances[at].weights[1] * self.kinds[index][0].weights[1] for at, index in groups
            )
            if groups != self.current and raised_by * hourly * INCIDENT_SECONDS / HOUR >= LEAST_ADDITIONAL_FAILURES:
                return labels, raised_by

    def send(self, sender, end):
        step, begin = MINUTE, end - INCIDENT_SECONDS
        templates = [
            traffic.template(
                operation.name, 30 * 10**6, bool(code), [(METHOD, operation.method), *[(CODE, code)] * bool(code)]
            )
            for operation, code in self.kinds
        ]
        broken = self.select(self.incident) if self.incident else ()
        phases = ((end - 2 * HOUR, end - HOUR, 0, ()), (end - HOUR, begin, 1, ()), (begin, end, 1, broken))
        for at, instance in enumerate(self.instances):
            resource = traffic.resource(self.name, instance.attributes)
            for first, last, hour, groups in phases:
                mix = self.mix(at, hour, groups)
                for second in range(first + step // 2, last, step):
                    counts = mix.draw(self.rng, step / HOUR)
                    sender.add(resource, templates, counts, second)
                    self.sent.append((second, at, counts))

    def mix(self, at, hour, broken):
        instance, means = self.instances[at], []
        for operation in self.operations:
            rates = [
                operation.failure_rates[hour][code] * instance.failure_factor + self.raised_by * ((at, index) in broken)
                for index, code in enumerate(OUTCOMES[1:], len(means) + 1)
            ]
            means += [
                self.scale * instance.weights[hour] * operation.weights[hour] * rate
                for rate in (1 - sum(rates), *rates)
            ]
        return Mix(means)

    def counts_as_sent(self, cause):
        """The four counts that a cause should have."""
        own, outcome = (frozenset(cause[name].items()) for name in ("labels", "outcome"))
        selected = defaultdict(dict)  # whether a kind of request is counted, by instance
        for (at, index), labels in self.labels.items():
            if own <= labels:
                selected[at][index] = cause["kind"] == "traffic" or bool(self.kinds[index][1]) and outcome <= labels
        totals = []
        for start_ms, end_ms in ((cause["start"], cause["end"]), (cause["earlierStart"], cause["earlierEnd"])):
            found = [
                (count, selected[at][index])
                for second, at, counts in self.sent
                if start_ms <= 1000 * second < end_ms
                for index, count in counts.items()
                if index in selected[at]
            ]
            totals += [sum(count for count, is_counted in found if is_counted), sum(count for count, _ in found)]
        return totals

    def verdict(self, causes):
        """Labels that select the same requests are the same cause."""
        if not self.incident:
            return "false" if causes else "silent"
        cause = next((cause for cause in causes if cause["kind"] == "failures"), None)
        if not cause:
            return "missed"
        wanted, named = self.select(self.incident), self.select({*cause["labels"].items(), *cause["outcome"].items()})
        return "exactly" if named == wanted else "partly" if named < wanted or named > wanted else "wrongly"


def log_uniform(rng, low, high):
    return low * (high / low) ** rng.random()
