"""A backup and a restore with each kind of bucket."""

import functools

import pytest

from testing.harness import otlp
from testing.harness.buckets import Azurite, FakeGcs, Folder, Minio
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("fake-gcs-server")

KINDS = {
    "folder": Folder,
    "minio-with-object-lock": functools.partial(Minio, object_lock=True),
    "azurite": Azurite,
    "fake-gcs-server": FakeGcs,
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_core_is_restored_from_its_tables_and_its_log(tmp_path, request, kind):
    if "minio" in kind:
        request.getfixturevalue("installed_minio")
    with KINDS[kind](tmp_path) as bucket, Cluster(tmp_path, "a", **quick(backup=bucket.config)) as cluster:
        cluster.start()
        [core] = cluster.cores
        otlp.send(core, otlp.spans(3, "shop", "in the tables"))
        core.await_total(f"sum({CALLS})", 3)
        core.ctl("backup", "create")
        otlp.send(core, otlp.spans(4, "shop", "in the log"))
        core.await_total(f"sum({CALLS})", 7)
        stored = core.ctl("status")["shards"][0]["complete_to_ms"] + 2000
        eventually(lambda: core.ctl("status")["backup"]["complete_ms"] > stored)
        assert core.ctl("backup", "verify")["verified_ms"] and not core.ctl("status")["warnings"]

        with Cluster(tmp_path / "second", "a", **quick(backup=bucket.config)) as second:
            second.start()
            assert "another cluster" in second.cores[0].ctl_refusal("backup", "create")
        cluster.restore("a")
        cluster.cores[0].await_total(f"sum({CALLS})", 7)
