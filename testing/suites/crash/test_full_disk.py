"""A core starts and answers queries with a full disk, and continues when there is space."""

import contextlib
import os
import random
import time

import pytest

from testing.harness import faults, ports, remote_write
from testing.harness.cluster import Cluster
from testing.harness.server import Server
from testing.harness.traffic import DAY
from testing.harness.waiting import eventually

pytestmark = pytest.mark.root("mounts a small disk")

DISK_MIB, SHARDS, LEVELS = 128, 4, "sum(count_over_time(level[1h]))"


def write_level(client, name):
    message = remote_write.series({"__name__": "level", "name": name}, [(int(time.time() - 30) * 1000, 1.0)])
    return remote_write.post(client, message).status


def checkpoint(node):
    return node.request(ports.API, "POST", "/api/v1/admin/tsdb/checkpoint").status == 204


def table_bytes(node):
    sizes = []
    for file in (node.data / "shards").glob("*/*.sst"):
        with contextlib.suppress(FileNotFoundError):
            sizes.append(file.stat().st_size)
    return sum(sizes)


def test_core_starts_on_a_disk_that_another_program_keeps_full(tmp_path):
    with faults.isolated(), Server(tmp_path, config={"store": {"shards": SHARDS}}) as server:
        faults.mount_small_disk(server, DISK_MIB)
        server.start()
        assert write_level(server, "in a table") == 204
        server.await_total(LEVELS, 1)
        assert checkpoint(server)
        assert write_level(server, "in the log") == 204
        server.await_total(LEVELS, 2)
        with faults.disk_full(server):
            eventually(lambda: "deleted its reserve" in server.log.read_text())
            eventually(lambda: server.ctl("status")["cores"][0]["disk"]["free_bytes"] == 0)
            server.kill()
            server.config["store"]["retention"] = {"samples": "123d"}
            server.start()
            assert "the database is read-only" in server.log.read_text()
            assert "the earlier settings stay" in server.log.read_text()
            server.await_total(LEVELS, 2)
            assert "is full, so that core writes nothing" in server.ctl_text("status")
            assert write_level(server, "rejected") == 503
        eventually(lambda: write_level(server, "afterwards") == 204)
        server.await_total(LEVELS, 3)
        eventually(lambda: "123d" in server.ctl_text("settings", "show"))
        eventually(lambda: server.log.read_text().count("the database was opened again") == SHARDS)
        assert checkpoint(server)
        server.kill()
        server.start()
        server.await_total(LEVELS, 3)


def test_a_shorter_retention_frees_space_on_a_full_disk(tmp_path):
    with faults.isolated(), Cluster(tmp_path, "a", store={"shards": 2}) as cluster:
        [core] = cluster.cores
        faults.mount_small_disk(core, DISK_MIB)
        cluster.start(core)
        draw, now = random.Random(0), int(time.time())
        for number in range(20):
            points = [(at * 1000, draw.random()) for at in range(now - 100 * DAY, now - 70 * DAY, 600)]
            message = remote_write.series({"__name__": "old", "number": str(number)}, points)
            assert remote_write.post(core, message).status == 204
        core.await_total("count(last_over_time(old[101d]))", 20)
        assert checkpoint(core)
        before = table_bytes(core)
        # The pause keeps the core from giving up its reserve before the file has ended.
        with faults.paused(core), (core.directory / "disk" / "ballast").open("wb") as ballast:
            space = os.statvfs(core.data)
            os.posix_fallocate(ballast.fileno(), 0, space.f_bavail * space.f_frsize)
        eventually(lambda: write_level(core, "rejected") == 503)
        core.ctl("settings", "set", "store.retention.samples", "7d", "--force")
        eventually(lambda: table_bytes(core) < before / 4)
