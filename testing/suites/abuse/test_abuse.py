"""Slow, oversized, deeply nested and endless requests, beside one well-behaved client."""

import json
import os

import pytest

from testing.harness import processes
from testing.harness.server import default_binary

pytestmark = pytest.mark.needs("chaos")


@pytest.fixture
def chaos():
    return os.environ["TRIBUTARY_CHAOS_BIN"]


def test_memory_stays_below_the_limit_and_the_other_client_is_counted_exactly(tmp_path, chaos, seed, scale):
    """The exit code also reflects latencies and the rate of the abuse, which depend on the machine. It is not used."""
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
