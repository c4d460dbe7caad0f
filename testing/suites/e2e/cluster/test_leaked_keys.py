"""The backup's key and the CA are replaced, and then the cluster is restored. The tests build on each other."""

import pytest

from testing.harness import otlp, write_file
from testing.harness.buckets import KEY as OLD_KEY
from testing.harness.buckets import Folder
from testing.harness.client import CALLS, by_label
from testing.harness.cluster import Cluster
from testing.harness.server import quick, tributary
from testing.harness.waiting import eventually

NEW_KEY = "another encryption key that only tests use"
SPANS = 5


@pytest.fixture(scope="module")
def cluster(directory):
    with (
        Folder(directory) as bucket,
        Cluster(directory, "a", **quick(backup=bucket.config | {"interval": "1s"})) as cluster,
    ):
        cluster.add_edge("eu")
        cluster.start()
        yield cluster


@pytest.fixture(scope="module", autouse=True)
def earlier(cluster):
    """A time before both changes."""
    send(cluster, "before")
    await_services(cluster, "before")
    return cluster.restorable_time()


def send(cluster, service):
    otlp.send(cluster.edges[0], otlp.spans(SPANS, service, "op"))


def await_services(cluster, *services):
    found = cluster.cores[0].await_total(f"sum by (service_name) ({CALLS})", SPANS * len(services))
    assert by_label(found, "service_name") == dict.fromkeys(services, SPANS)


def use_keys(cluster, *keys):
    write_file(cluster.directory, "keys", "\n".join(keys)).replace(
        cluster.cores[0].config["backup"]["encryption_key_file"]
    )


def test_key_of_the_backup_is_replaced_without_a_restart(cluster):
    [core] = cluster.cores
    [first] = core.ctl("audit", "--search=backup.key")
    use_keys(cluster, NEW_KEY, OLD_KEY)
    eventually(lambda: core.ctl("audit", "--search=backup.key")[0]["details"] != first["details"], every=0.5)


def test_edge_and_backup_follow_a_rotation_of_the_ca(cluster):
    [core], [edge], old = cluster.cores, cluster.edges, cluster.ca_file().read_text()
    core.ctl("ca", "rotate")
    eventually(lambda: not core.ctl("ca", "status")["waiting_for"], every=0.5)
    new = core.ctl("ca", "withdraw")["certificate"]
    assert old not in new
    eventually(lambda: (edge.data / "ca.pem").read_text() == new)
    send(cluster, "after")
    await_services(cluster, "before", "after")


def test_restore_without_a_key_that_it_needs_names_that_key(cluster, earlier, tmp_path):
    [core] = cluster.cores
    core.ctl("backup", "create")
    new, old = (record["details"].split()[-1] for record in core.ctl("audit", "--search=backup.key"))
    for key, flags, missing in (
        (OLD_KEY, (), new),
        (OLD_KEY, ("--until", earlier), new),
        (NEW_KEY, ("--until", earlier), old),
    ):
        config = write_file(
            tmp_path, "config.yaml", quick(backup={"encryption_key_file": write_file(tmp_path, "key", key)})
        )
        command = "restore", core.config["backup"]["url"], "--data", tmp_path / "data", "--config", config
        refusal = tributary(*command, *flags, fails=True).stderr
        assert "another encryption key" in refusal and missing in refusal


def test_latest_state_is_restored_with_the_new_key_alone(cluster):
    ca = cluster.cores[0].ctl("ca", "show")
    use_keys(cluster, NEW_KEY)
    cluster.edges[0].kill()
    cluster.restore("a")
    assert cluster.cores[0].ctl("ca", "show") == ca
    await_services(cluster, "before", "after")
    assert cluster.cores[0].ctl("backup", "verify")["verified_ms"]


def test_earlier_time_is_restored_with_both_keys_and_keeps_the_new_ca(cluster, earlier):
    ca = cluster.cores[0].ctl("ca", "show")
    use_keys(cluster, NEW_KEY, OLD_KEY)
    cluster.restore("a", "--until", earlier)
    [core] = cluster.cores
    assert core.ctl("ca", "show") == ca
    assert [record["outcome"] for record in core.ctl("audit", "--search=ca.withdraw")] == ["succeeded"]
    await_services(cluster, "before")
    cluster.point_edges_at(core)
    send(cluster, "restored")
    core.await_total(f'{CALLS}{{service_name="restored"}}', SPANS)
