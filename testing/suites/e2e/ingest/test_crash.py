from testing.suites.crash.rounds import MOMENTS, run_rounds


def test_acknowledged_spans_count_once_after_a_kill_at_each_kind_of_moment(tmp_path, seed):
    run_rounds(tmp_path, seed, len(MOMENTS), window=1, grace=0, shards=2)
