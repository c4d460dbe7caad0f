"""Requests of Prometheus's remote write protocol, version 1."""

import struct
from dataclasses import dataclass

from testing.harness.otlp import PROTOBUF, field, number, varint
from testing.harness.ports import API

# The NaN that marks the end of a series.
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]


@dataclass
class Histogram:
    """A native histogram with the counts of consecutive buckets. The first of them ends at 1."""

    counts: list
    sum: float
    schema: int = 0


def series(labels, samples, exemplars=()):
    """One encoded series. A request is a sequence of these.

    Samples are given as (milliseconds, float or `Histogram`), and exemplars as (milliseconds, value, labels).
    """
    points = b"".join(_sample(at % 2**64, value) for at, value in samples)
    examples = b"".join(field(3, _labels(own) + _double(2, value) + number(3, at)) for at, value, own in exemplars)
    return field(1, _labels(labels) + points + examples)


def post(client, message, port=API, path="/api/v1/write"):
    """Sends a request as a snappy block that consists of one literal, and returns the reply."""
    block = varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message
    return client.request(port, "POST", path, block, {"Content-Type": PROTOBUF, "Content-Encoding": "snappy"})


def write_samples(client, samples, port=API):
    """Sends samples that are given as (labels, seconds, value), and asserts that they are accepted."""
    message = b"".join(series(labels, [(round(at * 1000), value)]) for labels, at, value in samples)
    reply = post(client, message, port)
    assert reply.status == 204, f"the samples were refused: {reply}"


def _labels(labels):
    return b"".join(field(1, field(1, name) + field(2, value)) for name, value in sorted(labels.items()))


def _sample(at, value):
    if not isinstance(value, Histogram):
        return field(2, _double(1, value) + number(2, at))
    deltas = b"".join(varint(_zigzag(count - before)) for before, count in zip([0, *value.counts], value.counts))
    totals = number(1, sum(value.counts)) + _double(3, value.sum) + number(4, _zigzag(value.schema)) + number(6, 0)
    return field(4, totals + field(11, number(2, len(value.counts))) + field(12, deltas) + number(15, at))


def _double(tag, value):
    return struct.pack("<Bd", tag << 3 | 1, value)


def _zigzag(n):
    return n << 1 ^ n >> 63
