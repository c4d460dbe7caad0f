"""`ctl import` from a server without remote read. The suite `clients` imports from Prometheus and VictoriaMetrics."""

import time

from testing.harness import answers
from testing.harness.remote_write import write_samples
from testing.harness.server import Server
from testing.harness.traffic import DAY, HOUR
from testing.harness.waiting import eventually


def test_selected_series_of_another_tributary_are_imported_from_the_given_time(server, config, tmp_path):
    now, progress = int(time.time()), tmp_path / "progress.json"
    metrics = [{"__name__": name, "job": job} for name in ("level", "orders_total") for job in ("shop", "other")]
    times = [now - hours * HOUR - 600.125 for hours in range(72)]
    with Server(tmp_path, config=config) as source:
        source.start()
        write_samples(source, [(metric, at, at / 7) for metric in metrics for at in times])
        source.await_total('count_over_time({job="shop", __name__="level"}[4d])', 72)
        expected = answers.raw(source, '{job="shop"}', now - 2 * DAY, now)
        flags = "--from", "2d", "--match", '{job="shop"}', "--url", server.url(), "--progress-file", progress
        assert "no tenant typo" in server.ctl_refusal("import", source.url(), *flags, "--tenant", "typo")
        progress.unlink(missing_ok=True)
        printed = server.ctl_text("import", source.url(), *flags)
    assert "Imported 96 samples" in printed and not progress.exists()
    eventually(
        lambda: answers.assert_equal(answers.raw(server, '{job=~"shop|other"}', now - 4 * DAY, now), expected, "raw")
    )
