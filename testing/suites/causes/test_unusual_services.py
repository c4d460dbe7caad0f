"""Which services /api/v1/services calls unusual.

Twenty services send ten times as much by day as by night. The traffic of half of them follows a wave. That of the
others follows office hours: it rises within two hours, and falls as quickly. All of it arrives as history, and its last
hours have incidents.
"""

import math
import random
import statistics

from testing.harness import oracle, traffic
from testing.harness.server import Server
from testing.harness.traffic import DAY, HOUR, MINUTE, Mix

SERVICES = 20
# All durations within a bucket are sent as one.
TEMPLATES = [
    traffic.template("request", int(0.9e6 * bound), has_failed)
    for bound in (*oracle.BOUNDS_MS, 30_000)
    for has_failed in (False, True)
]
# The kind of the change, how long before the end it begins, and what differs. The ten largest services get one each.
INCIDENTS = 2 * [
    ("failures", 20 * MINUTE, {"more_failures": 0.05}),
    ("slow", 25 * MINUTE, {"slower": 5}),
    ("traffic", 15 * MINUTE, {"busier": 0.2}),
    ("stopped", 10 * MINUTE, {"busier": 0}),
    ("stopped", 3 * HOUR, {"busier": 0}),
]
# The time after the last whole day, so that the incidents are in the afternoon.
LAST_DAY_SECONDS = 15 * HOUR
TOLERANCE_SECONDS = 2 * MINUTE
MOST_UNUSUAL_SHARE = 0.01


def test_incidents_are_reported_and_daily_patterns_are_not(tmp_path, scale):
    days, end = min(2 * scale, 9), traffic.last_complete_minute()
    midnight = end - days * DAY - LAST_DAY_SECONDS
    incidents = [None] * (SERVICES - len(INCIDENTS)) + INCIDENTS
    services = [Service(number, incident) for number, incident in enumerate(incidents)]
    with Server(tmp_path, config={"store": {"shards": 4}}) as server:

        def changes(start):
            found = server.api("services", start=start, end=start + HOUR)["data"]["services"]
            # All services stop when the history ends.
            own = {
                row["service"]: [one for one in row["changes"] if one["since"] < 1000 * (end - 2 * MINUTE)]
                for row in found
            }
            return {service: changes for service, changes in own.items() if changes}

        server.start()
        sender = traffic.Sender(server)
        for second in range(midnight + MINUTE // 2, end, MINUTE):
            for service in services:
                counts = service.draw((second - midnight) % DAY / HOUR, end - second)
                sender.add(service.resource, TEMPLATES, counts, second)
        sender.finish()
        server.await_examined(20 * MINUTE)
        hours = range(midnight, midnight + days * DAY, HOUR)
        false_reports, last_hour = [report for start in hours for report in changes(start).items()], changes(end - HOUR)

    assert len(false_reports) <= MOST_UNUSUAL_SHARE * SERVICES * len(hours), false_reports
    assert last_hour.keys() == {service.name for service in services if service.incident}
    for service in services[-len(INCIDENTS) :]:
        [change], (kind, age, _) = last_hour[service.name], service.incident
        assert change["kind"] == kind and (change["until"] or math.inf) >= 1000 * (end - TOLERANCE_SECONDS)
        assert abs(end - age - change["since"] / 1000) <= TOLERANCE_SECONDS


class Service:
    def __init__(self, number, incident):
        rng = self.rng = random.Random(number)
        self.name, self.shape = f"service-{number:02}", ("wave", "office hours")[number % 2]
        self.resource, self.incident = traffic.resource(self.name), incident
        self.peak = 1000 ** (number / (SERVICES - 1))  # requests in a minute
        self.failure_rate = 10 ** rng.uniform(-3.5, -1.7)
        self.median_ms, self.spread = 10 ** rng.uniform(0.5, 2.7), rng.uniform(0.3, 1)
        self.usual, self.changed = self.mix(), incident and self.mix(**incident[2])

    def mix(self, more_failures=0, slower=1, busier=1):
        latency = statistics.NormalDist(math.log(self.median_ms * slower), self.spread)
        below, failing = (
            [0, *(latency.cdf(math.log(bound)) for bound in oracle.BOUNDS_MS), 1],
            self.failure_rate + more_failures,
        )
        return Mix(
            [
                self.peak * busier * (high - low) * share
                for low, high in zip(below, below[1:])
                for share in (1 - failing, failing)
            ]
        )

    def draw(self, hour, seconds_to_end):
        """The spans of one minute."""
        if self.shape == "wave":
            daylight = (1 - math.cos(2 * math.pi * hour / 24)) / 2
        else:
            daylight = max(0, min(1, (hour - 7) / 2, (19 - hour) / 2))
        mix = self.changed if self.incident and seconds_to_end < self.incident[1] else self.usual
        return mix.draw(self.rng, 0.1 + 0.9 * daylight)
