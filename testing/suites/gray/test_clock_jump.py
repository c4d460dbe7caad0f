"""A single core has no other clock to compare with, and still deletes nothing when its own jumps ahead."""

import time

import pytest

from testing.harness import impairments, otlp, write_file
from testing.harness.buckets import Folder
from testing.harness.client import CALLS, by_label
from testing.harness.cluster import Cluster
from testing.harness.server import Server, quick, tributary
from testing.harness.traffic import DAY
from testing.harness.waiting import eventually

SPANS = 40
# The backup looks for expired objects each second.
AHEAD_SECONDS = 45
BY_SERVICE = f"sum by (service_name) (last_over_time({CALLS}[1h]))"


@pytest.mark.long(minutes=2)
def test_backup_outlasts_a_year_ahead(tmp_path):
    with (
        Folder(tmp_path) as bucket,
        Cluster(tmp_path, "a", **quick(backup=bucket.config | {"interval": "1s"})) as cluster,
    ):
        [core] = cluster.cores
        impairments.prepare(core)
        cluster.start()
        send(core, "earlier", expected=SPANS)
        until = cluster.restorable_time()
        # The last tables before the jump would stay in any case, so the restore must need older ones.
        send(core, "later", expected=2 * SPANS)
        core.ctl("backup", "create")
        folder = bucket.directory / "objects"
        before = objects(folder)

        with impairments.wrong_clock(core, seconds_ahead=365 * DAY):
            eventually(lambda: core.counters("^tributary_cluster_deletion_lag_seconds$") > 364 * DAY)
            time.sleep(AHEAD_SECONDS)
        eventually(lambda: core.counters("^tributary_cluster_deletion_lag_seconds$") < DAY)
        assert before - objects(folder) == set()

        with Server(tmp_path / "copy", config=quick()) as copy:
            config = write_file(copy.directory, "restore.yaml", core.config)
            tributary("restore", bucket.url, "--data", copy.data, "--config", config, "--until", until)
            copy.start()
            assert by_label(copy.await_total(BY_SERVICE, SPANS), "service_name") == {"earlier": SPANS}


def send(core, service, expected):
    otlp.send(core, [otlp.Span(service, f"operation-{number}", time.time_ns()) for number in range(SPANS)])
    core.await_total(BY_SERVICE, expected)


def objects(folder):
    """The files of a backup, without those of uploads that are under way."""
    return {path for path in folder.rglob("*") if path.is_file() and "#" not in path.name}
