"""Spans of many services that ended in the past, as OTLP requests."""

import random
from dataclasses import dataclass

from testing.harness import otlp
from testing.harness.traffic import TIMES

WINDOW = 10  # seconds, Tributary's default
SPANS_PER_REQUEST = 20_000
# A long history draws its windows from so many, since making each one would take longer than storing it.
VARIANTS = 512
START_TAG, END_TAG = 7 << 3 | 1, 8 << 3 | 1


@dataclass
class Shape:
    services: int
    groups: int
    seconds: int  # a multiple of the window
    spans: range  # how many spans a group has in one window


class Group:
    """A service's operation with one outcome. All its spans are equal, except for their times."""

    def __init__(self, operation, rng):
        # Every eleventh group of a service consists of the failures of the operation before it.
        failed = operation % 11 == 10
        name = f"GET /api/v1/resources-{operation - failed}/{{id}}"
        head = (
            otlp.field(1, rng.randbytes(16))
            + otlp.field(2, rng.randbytes(8))
            + otlp.field(5, name)
            + otlp.number(6, otlp.KINDS.index("SERVER"))
        )
        self.tail = otlp.field(15, otlp.number(3, 2 if failed else 0))
        length = len(head) + TIMES.size + len(self.tail)
        self.head = otlp.varint(2 << 3 | 2) + otlp.varint(length) + head
        # With 64 different durations most groups use 6 to 9 of the 17 buckets.
        median_ms = 15 * 20 ** rng.random()
        self.durations = [int(1e6 * median_ms * rng.lognormvariate(0, 1)) for _ in range(64)]

    def spans(self, end_ns, durations):
        return [
            self.head + TIMES.pack(START_TAG, end_ns - duration, END_TAG, end_ns) + self.tail for duration in durations
        ]


def service_name(number):
    return f"service-{number:03}"


def requests(shape, end, seed=1):
    """Yields (number of spans, body). The last window ends at `end`, in seconds."""
    rng = random.Random(seed)
    services = [[] for _ in range(shape.services)]
    for number in range(shape.groups):
        operation, service = divmod(number, shape.services)
        services[service].append(Group(operation, rng))
    is_long = shape.seconds > VARIANTS * WINDOW * 10
    variants = [MovableWindow(services, shape, seed) for seed in range(VARIANTS if is_long else 0)]
    count, parts = 0, []
    for window_end in range(end - shape.seconds + WINDOW, end + 1, WINDOW):
        end_ns = (window_end - WINDOW // 2) * 10**9
        spans, part = rng.choice(variants).at(end_ns) if is_long else window(services, shape, rng, end_ns)
        count += spans
        parts.append(part)
        if count >= SPANS_PER_REQUEST or window_end == end:
            yield count, b"".join(parts)
            count, parts = 0, []


def window(services, shape, rng, end_ns):
    """Returns the number of spans of one window, and their part of a request."""
    count, parts = 0, []
    for service, groups in enumerate(services):
        spans = []
        for group in groups:
            spans += group.spans(end_ns, rng.choices(group.durations, k=rng.choice(shape.spans)))
        count += len(spans)
        parts.append(otlp.field(1, otlp.resource(service_name(service)) + otlp.field(2, b"".join(spans))))
    return count, b"".join(parts)


class MovableWindow:
    """The spans of a window at any time. Read as one integer, their bytes grow by the same amount each nanosecond."""

    FIRST_NS = 10**18

    def __init__(self, services, shape, seed):
        (self.count, first), (_, second) = (
            window(services, shape, random.Random(seed), self.FIRST_NS + ns) for ns in (0, 1)
        )
        self.length, self.first = len(first), int.from_bytes(first, "little")
        self.each_ns = int.from_bytes(second, "little") - self.first

    def at(self, end_ns):
        return self.count, (self.first + self.each_ns * (end_ns - self.FIRST_NS)).to_bytes(self.length, "little")
