"""The latency of spans as a native histogram."""

import time

import pytest

from testing.harness import answers, otlp, write_file
from testing.harness.alerts import rule_group
from testing.harness.client import NATIVE_LATENCY
from testing.harness.server import quick
from testing.harness.waiting import eventually

RATE = f"sum(rate({NATIVE_LATENCY}[1m]))"


@pytest.fixture(scope="module")
def config(directory):
    groups = [rule_group("latency", "1s", {"record": "shop:latency:rate1m", "expr": RATE})]
    return quick(rules={"files": [write_file(directory, "rules.yml", {"groups": groups})]})


@pytest.fixture(scope="module")
def end(server):
    """The end of two minutes with three spans of 5 ms in each second, and of 40 s with one span of 300 ms in each."""
    end, batch = int(time.time()), []
    for age in range(120):
        end_ns = (end - age) * 10**9 - 10**8
        batch += otlp.spans(3, "shop", "fast", end_ns) + otlp.spans(
            age < 40, "shop", "slow", end_ns, duration_ns=3 * 10**8
        )
    otlp.send(server, batch)
    server.await_total(f"histogram_count({NATIVE_LATENCY})", 400, end)
    return end


def test_histogram_has_the_fine_buckets_in_seconds(server, end):
    [found] = answers.instant(server, f"sum({NATIVE_LATENCY})", end).values()
    assert found == pytest.approx(answers.histogram_of([0.005] * 360 + [0.3] * 40, schema=3))


@pytest.mark.parametrize("age, slow_spans", [(50, 0), (20, 20), (0, 40)])
def test_increase_has_exactly_the_spans_of_its_range(server, end, age, slow_spans):
    """The series of the slow spans begins inside the range."""
    expected = answers.histogram_of([0.005] * 180 + [0.3] * slow_spans, schema=3)
    for selector in NATIVE_LATENCY, f'{NATIVE_LATENCY}{{span_name!="never"}}':
        [found] = answers.instant(server, f"sum(increase({selector}[1m]))", end - age).values()
        assert found == pytest.approx(expected, rel=1e-12)
    [rate] = answers.instant(server, RATE, end - age).values()
    assert rate == pytest.approx({part: number / 60 for part, number in expected.items()}, rel=1e-12)


def test_recording_rule_stores_the_histogram(server, end):
    def is_recorded():
        recorded = answers.raw(server, "shop:latency:rate1m", end, end + 3600)
        assert recorded
        (_, at_ms), histogram = max(recorded.items())
        assert histogram["count"] > 0
        return answers.assert_equal({((), at_ms): histogram}, answers.instant(server, RATE, at_ms / 1000), RATE)

    eventually(is_recorded)
