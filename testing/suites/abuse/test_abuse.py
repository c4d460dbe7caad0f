"""Slow, oversized, deeply nested and endless requests, beside one well-behaved client."""

import json
import os

import pytest

from testing.harness import processes
from testing.harness.server import default_binary

pytestmark = pytest.mark.needs("chaos")

# The default timeout of OTLP exporters. An SDK drops a batch that is not acknowledged by then.
EXPORT_TIMEOUT_MS = 10_000
# The rate of the well-behaved client (testing/chaos/src/abuse/healthy.rs).
REQUESTS_PER_SECOND = 60


@pytest.fixture
def chaos():
    return os.environ["TRIBUTARY_CHAOS_BIN"]


def test_memory_stays_below_the_limit_and_the_other_client_is_served_in_time(tmp_path, chaos, seed, scale):
    """The latencies and the amount of abuse depend on the machine, so this test needs the machine for itself."""
    os.sync()  # The journal's syncs would wait for the files of the last build.
    file = tmp_path / "report.json"
    options = f"--bin={default_binary()}", f"--dir={tmp_path}", f"--seed={seed}", f"--json={file}"
    command = [chaos, "abuse", *options, f"--rounds={scale}", f"--groups={1_000_000 * scale}"]
    done = processes.run(command, fails=None, timeout=None)
    print(done.stdout, done.stderr)
    report = json.loads(file.read_text())
    assert 0 < report["rss_peak_kib"] < 1024 * report["ceiling_mib"]
    assert report["acked"] and report["values_compared"]
    assert not (report["wrong"] or report["lost_spans"] or report["surplus_spans"])
    assert all(half["answers"].keys() == set(report["kinds"]) for half in report["halves"] if half["abuse"])
    assert not report["shortfalls"], "too little abuse took place"
    # The tool judges the medians of the rounds, and relative to the halves without abuse. It would miss a stall in one
    # round, or one that outlasts the abuse.
    for half in report["halves"]:
        name = f"round {half['round']}, {'with' if half['abuse'] else 'without'} abuse"
        assert half["requests"] >= 0.95 * REQUESTS_PER_SECOND * report["half_seconds"], name
        assert half["max_ms"] < EXPORT_TIMEOUT_MS, name
    assert report["p99_with_ms"] <= report["p99_allowed_ms"]
    assert done.returncode == 0
