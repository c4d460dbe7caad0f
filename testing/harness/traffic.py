"""Random numbers of spans, and a quick way to send millions of them."""

import math
import struct
import time
from collections import Counter
from itertools import accumulate

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.otlp import field, number, varint
from testing.harness.waiting import eventually

MINUTE, HOUR, DAY = 60, 3600, 86400
REQUEST_BYTES = 2 << 20
# The fields 7 and 8 of a span, each with its tag: the start and the end.
TIMES = struct.Struct("<BQBQ")


class Mix:
    """Kinds of spans, each with its expected number."""

    def __init__(self, means):
        self.means, self.sums = means, list(accumulate(means))

    def draw(self, rng, factor=1):
        """A Poisson count for each kind, by its index. Few spans are quicker to draw one by one."""
        expected = self.sums[-1] * factor
        if not expected:
            return {}
        if expected < 4 * len(self.means):
            return Counter(rng.choices(range(len(self.means)), cum_weights=self.sums, k=poisson(rng, expected)))
        return {index: count for index, mean in enumerate(self.means) if (count := poisson(rng, mean * factor))}


class Sender:
    """Collects spans into large requests. Equal spans are encoded once, so they have no ids."""

    def __init__(self, server):
        self.server, self.parts, self.size, self.sent = server, [], 0, 0

    def add(self, resource, templates, counts, second):
        """Adds `counts[index]` spans of each template, which end at this second.

        Use each pair of resource and second only once: the edge would take an equal request for a retry.
        """
        if not counts:
            return
        end_ns, spans = second * 10**9, []
        for index, count in counts.items():
            head, duration_ns = templates[index]
            spans.append((head + TIMES.pack(7 << 3 | 1, end_ns - duration_ns, 8 << 3 | 1, end_ns)) * count)
        self.parts.append(field(1, resource + field(2, b"".join(spans))))
        self.size, self.sent = self.size + len(self.parts[-1]), self.sent + sum(counts.values())
        if self.size >= REQUEST_BYTES:
            self.flush()

    def add_names(self, service, names, second, attributes=()):
        """Adds one server span of each name. The attributes are those of the resource."""
        templates = [template(name, 5_000_000, False, kind=2) for name in names]
        self.add(resource(service, attributes), templates, dict.fromkeys(range(len(templates)), 1), second)

    def flush(self):
        body, self.parts, self.size = b"".join(self.parts), [], 0

        def accepted():
            reply = otlp.post(self.server, body, otlp.PROTOBUF)
            assert reply.status == 200, str(reply)
            return reply

        reply = eventually(accepted, every=1)  # A full journal refuses requests for a while.
        assert otlp.partial_success(reply) == (0, ""), f"spans were rejected: {reply}"

    def finish(self):
        """Waits until all spans can be queried."""
        self.flush()
        self.server.await_total(f"sum(last_over_time({CALLS}[30d]))", self.sent, seconds=900)


def template(name, duration_ns, has_failed, attributes=(), kind=0):
    """A span up to its times, and its duration."""
    fields = field(5, name) + encode_attributes(9, attributes) + (field(15, number(3, 2)) if has_failed else b"")
    fields += number(6, kind) if kind else b""
    return varint(2 << 3 | 2) + varint(len(fields) + TIMES.size) + fields, duration_ns


def resource(service, attributes=()):
    return field(1, encode_attributes(1, [("service.name", service), *attributes]))


def encode_attributes(tag, attributes):
    return b"".join(field(tag, field(1, key) + field(2, field(1, value))) for key, value in attributes)


def poisson(rng, mean):
    if mean > 50:
        return max(0, round(rng.gauss(mean, math.sqrt(mean))))
    count, chance = 0, math.exp(-mean)
    rest = rng.random() - chance
    while rest > 0 and chance > 0:
        count += 1
        chance *= mean / count
        rest -= chance
    return count


def last_complete_minute():
    return int(time.time()) // MINUTE * MINUTE - MINUTE


def each_second(count):
    """Yields each of the next seconds once it has begun."""
    first = int(time.time()) + 1
    for second in range(first, first + count):
        time.sleep(max(0, second - time.time()))
        yield second
