import pytest

from testing.suites.crash.rounds import run_rounds


@pytest.mark.timeout(0)  # The number of rounds is open, and each wait has its own deadline.
def test_acknowledged_spans_count_once_after_each_kill(tmp_path, seed, pytestconfig):
    run_rounds(tmp_path, seed, pytestconfig.getoption("--rounds") or 30, window=10, grace=2, shards=16)
