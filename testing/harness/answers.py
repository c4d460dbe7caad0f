"""Query results that may contain native histograms, and their comparison.

A result is {(labels, milliseconds): value}. A value is a float, or a histogram such as
{"count": 3, "sum": 7.5, "(1, 2]": 1, "(2, 4]": 2}.
"""

import collections
import math

from testing.harness.client import labels

# The brackets of a bucket, by its first number in the API's JSON.
BRACKETS = "(]", "[)", "()", "[]"


def instant(client, expr, time=None):
    return _points(client.api("query", query=expr, **({"time": time} if time else {})))


def over_range(client, expr, start, end, step):
    return _points(client.api("query_range", query=expr, start=start, end=end, step=step))


def raw(client, selector, start, end):
    """The stored samples after `start` and up to `end`. VictoriaMetrics would include those at `start`."""
    found = instant(client, f"{selector}[{end - start}s]", end)
    return {key: value for key, value in found.items() if key[1] > 1000 * start}


def exemplars(client, selector, start, end):
    """The exemplars as a result, in which the labels of each exemplar follow those of its series."""
    return {
        (labels(series["seriesLabels"]) + labels(one["labels"]), round(1000 * one["timestamp"])): float(one["value"])
        for series in client.api("query_exemplars", query=selector, start=start, end=end)["data"]
        for one in series["exemplars"]
    }


def histogram_of(values, schema):
    """The native histogram of these positive values."""
    indexes = (math.ceil(math.log2(value) * 2**schema) for value in values)
    buckets = (f"({2 ** ((index - 1) / 2**schema):.10g}, {2 ** (index / 2**schema):.10g}]" for index in indexes)
    return {"count": len(values), "sum": sum(values)} | collections.Counter(buckets)


def assert_equal(found, expected, what, tolerance=1e-9):
    """Asserts that two results have the same points, within a relative tolerance. Returns the number of points."""
    if not expected:
        raise AssertionError(f"{what}: the expected result is empty")
    wrong = [
        key for key in expected.keys() | found.keys() if not _is_close(found.get(key), expected.get(key), tolerance)
    ]
    if wrong:
        first = (f"{key}: found {found.get(key)}, expected {expected.get(key)}" for key in sorted(wrong)[:3])
        raise AssertionError("\n".join([f"{what}: {len(wrong)} of {len(expected)} points differ", *first]))
    return len(expected)


def _is_close(a, b, tolerance):
    if isinstance(a, dict) and isinstance(b, dict):
        return all(_is_close(a.get(part, 0.0), b.get(part, 0.0), tolerance) for part in a.keys() | b.keys())
    if isinstance(a, int | float) and isinstance(b, int | float):
        return math.isclose(a, b, rel_tol=tolerance, abs_tol=1e-15) or (math.isnan(a) and math.isnan(b))
    return False


def _points(answer):
    found = {}
    for series in answer["data"]["result"]:
        own = labels(series["metric"])
        for kind, parse in (("value", float), ("histogram", _histogram)):
            points = [series[kind]] if kind in series else series.get(f"{kind}s", ())
            found.update(((own, round(1000 * at)), parse(value)) for at, value in points)
    return found


def _histogram(value):
    buckets = {
        f"{BRACKETS[kind][0]}{float(lower):.10g}, {float(upper):.10g}{BRACKETS[kind][1]}": float(count)
        for kind, lower, upper, count in value.get("buckets", ())
    }
    return {"count": float(value["count"]), "sum": float(value["sum"])} | buckets
