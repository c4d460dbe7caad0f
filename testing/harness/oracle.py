"""Computes the span metrics that a test expects, without the product's code. Tests in Rust use testing/oracle.

A span counts in the window of its end, and in the first bucket whose bound is at least its duration. Its duration is
rounded half up to a microsecond before it is added to the sum.
"""

import bisect
import collections
import itertools

WINDOW_SECONDS = 10
BOUNDS_MS = (2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1000, 1400, 2000, 5000, 10000, 15000)
BOUNDS_NS = [ms * 10**6 for ms in BOUNDS_MS]
LES = [*map(float, BOUNDS_MS), float("inf")]
COUNT, SUM_US, FIRST_BUCKET = range(3)  # indexes into a delta, whose buckets are not cumulative


def empty_delta():
    return [0] * (FIRST_BUCKET + len(LES))


def window_of(end_ns):
    """The number of the window since the epoch."""
    return end_ns // (WINDOW_SECONDS * 10**9)


def tally(spans=()):
    """Returns {group: {window: delta}} for spans that are given as (group, end_ns, duration_ns)."""
    groups = collections.defaultdict(lambda: collections.defaultdict(empty_delta))
    for group, end_ns, duration_ns in spans:
        delta = groups[group][window_of(end_ns)]
        delta[COUNT] += 1
        delta[SUM_US] += (duration_ns + 500) // 1000
        delta[FIRST_BUCKET + bisect.bisect_left(BOUNDS_NS, duration_ns)] += 1
    return groups


def cumulative(buckets):
    """Returns {le: spans up to that bound}, as Prometheus shows buckets."""
    return dict(zip(LES, itertools.accumulate(buckets), strict=True))
