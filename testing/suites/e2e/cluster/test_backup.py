"""A cluster with a backup loses replicas, then data, and then all its cores. The tests build on each other."""

import shutil

import pytest

from testing.harness import otlp, write_file
from testing.harness.buckets import Folder
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import Server, quick, tributary
from testing.harness.waiting import eventually

SPANS = 40


@pytest.fixture(scope="module")
def cluster(directory):
    with (
        Folder(directory) as bucket,
        Cluster(directory, "abc", **quick(backup=bucket.config | {"interval": "1s"})) as cluster,
    ):
        cluster.add_edge("eu")
        cluster.start()
        cluster.settle()
        yield cluster


def send(cluster, service):
    """Sends spans to all shards, and waits until they can be queried."""
    otlp.send(cluster.edges[0], [span for number in range(SPANS) for span in otlp.spans(1, service, f"op-{number}")])
    await_services(cluster.cores[0], service)


def await_services(core, *services):
    for service in services:
        core.await_total(f'sum({CALLS}{{service_name="{service}"}})', SPANS)


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_shard_that_has_lost_replicas_is_rebuilt(cluster, replicas):
    first, hit = cluster.cores[0], cluster.cores[-replicas:]
    send(cluster, f"before-{replicas}")
    assert "needs no rebuild" in first.ctl_refusal("shard", "rebuild", "1")
    for core in hit:
        core.kill()
    for core in hit:
        for folder in core.data.glob("shards/00001*/"):
            shutil.rmtree(folder)
    cluster.start(*hit)
    eventually(lambda: not any(core["problem"] for core in first.ctl("status")["cores"]))
    eventually(lambda: "1 of 2 shards have no quorum" in first.ctl_text("status"))
    assert first.ctl("shard", "rebuild")["rebuilt"] == [1]
    cluster.settle()
    send(cluster, f"after-{replicas}")
    for core in cluster.cores:
        await_services(core, f"before-{replicas}")


def test_a_delete_is_undone_in_a_copy_and_in_the_cluster(cluster, tmp_path):
    core, config = cluster.cores[0], cluster.cores[0].config
    send(cluster, "deleted")
    until = cluster.restorable_time()
    assert core.post_form("admin/tsdb/delete_series", {"match[]": "{service_name='deleted'}"}).status == 204
    core.ctl("backup", "create")
    assert core.ctl("backup", "verify")["verified_ms"]
    assert not core.query(f'{CALLS}{{service_name="deleted"}}')

    with Server(tmp_path, config=quick()) as copy:
        flags = "--data", copy.data, "--config", write_file(tmp_path, "restore.yaml", config)
        assert (
            "earliest"
            in tributary(
                "restore", config["backup"]["url"], *flags, "--until", "2001-01-01T00:00:00Z", fails=True
            ).stderr
        )
        tributary("restore", config["backup"]["url"], *flags, "--until", until)
        copy.start()
        await_services(copy, "deleted")

    cluster.restore("a", "--until", until)
    cluster.point_edges_at(cluster.cores[0])
    send(cluster, "later")
    await_services(cluster.cores[0], "deleted")
    [loss] = cluster.cores[0].ctl("loss", "list")
    assert "restored to an earlier time" in loss["text"]
    cluster.cores[0].ctl("loss", "acknowledge", str(loss["id"]))


def test_the_edge_sends_what_the_backup_lacks_after_all_cores_are_lost(cluster):
    [core], [edge] = cluster.cores, cluster.edges
    identity, keys = core.ctl("status")["cluster"], core.ctl("key", "list")
    core.ctl("backup", "create")
    core.stop()
    core.config["backup"] = core.config["backup"] | {"interval": "1m"}
    core.start()
    send(cluster, "only-at-the-edge")
    eventually(lambda: edge.counters("outbox_kept_messages"))
    edge.kill()

    cluster.restore("abc")
    assert not cluster.cores[0].query(f'{CALLS}{{service_name="only-at-the-edge"}}')
    cluster.start(*cluster.cores[1:])
    cluster.point_edges_at(cluster.cores[0])
    assert cluster.settle()["cluster"] == identity
    for core in cluster.cores:
        await_services(core, "before-2", "after-3", "deleted", "later", "only-at-the-edge")
    assert all(key in core.ctl("key", "list") for key in keys)


def test_queries_do_not_wait_for_what_only_an_earlier_restore_of_the_same_backup_has_got(cluster):
    source, [edge] = cluster.cores[0].config["backup"]["url"], cluster.edges
    cluster.cores[0].ctl("backup", "create")
    for attempt, flags in ("first", ()), ("second", ("--accept-loss",)):
        config = cluster.cores[0].config
        config["backup"] = config["backup"] | {"url": f"{source}-{attempt}"}
        edge.kill()
        cluster.restore("a", *flags, source=source)
        cluster.point_edges_at(cluster.cores[0])
        send(cluster, attempt)
        cluster.cores[0].ctl("backup", "create")
        edge.stop()
    assert f"{source}-first" in cluster.cores[0].log.read_text()
    assert cluster.cores[0].ctl("status")["health"]["level"] == "unhealthy"
