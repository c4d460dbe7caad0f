"""Requests of Prometheus's remote write protocol, version 1."""

import struct

from testing.harness.otlp import PROTOBUF, field, number, varint
from testing.harness.ports import API


def series(labels, samples):
    """One encoded series with samples that are given as (milliseconds, value). A request is a sequence of these."""
    pairs = (field(1, field(1, name) + field(2, value)) for name, value in sorted(labels.items()))
    points = (field(2, b"\x09" + struct.pack("<d", value) + number(2, at % 2**64)) for at, value in samples)
    return field(1, b"".join(pairs) + b"".join(points))


def post(client, message):
    """Sends a request as a snappy block that consists of one literal, and returns the reply."""
    block = varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message
    return client.request(API, "POST", "/api/v1/write", block, {"Content-Type": PROTOBUF, "Content-Encoding": "snappy"})


def write_samples(client, samples):
    """Sends samples that are given as (labels, seconds, value), and asserts that they are accepted."""
    reply = post(client, b"".join(series(labels, [(round(at * 1000), value)]) for labels, at, value in samples))
    assert reply.status == 204, f"the samples were refused: {reply}"
