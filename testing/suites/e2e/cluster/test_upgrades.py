"""What install.sh needs from the binary. The suite `machines` runs the script itself. The tests run in order."""

import hashlib
import os
import shutil
import socket

import pytest

from testing.harness import processes, tools, write_file
from testing.harness.cluster import Cluster
from testing.harness.server import default_binary, quick, tributary
from testing.harness.waiting import DEADLINE_SECONDS, eventually

SCRIPT, ARCHIVE = 'echo "$@" "$(cat)"\n', "archive" * 100_000
WAIT = "--wait", f"{DEADLINE_SECONDS - 10}s"


@pytest.fixture(scope="module")
def systemd(directory):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(directory / "notify"))
        systemd.settimeout(DEADLINE_SECONDS)
        yield systemd


@pytest.fixture(scope="module")
def cluster(directory, systemd):
    """A core serves the release around its binary, so this cluster runs a binary in a folder of its own."""
    binary = directory / "release/bin/tributary"
    binary.parent.mkdir(parents=True)
    try:
        os.link(os.path.realpath(default_binary()), binary)
    except OSError:
        shutil.copy(default_binary(), binary)
    with Cluster(directory, "abc", binary=binary, **quick()) as cluster:
        cluster.cores[0].environment = {"NOTIFY_SOCKET": systemd.getsockname()}
        cluster.add_edge("eu-1")
        cluster.start()
        cluster.settle()
        yield cluster


def installer(node, *arguments, fails=False):
    return tributary("installer", "--data", node.data, f"--port-offset={node.offset}", *arguments, fails=fails).stderr


def test_node_tells_systemd_that_it_is_ready(cluster, systemd):
    assert systemd.recv(100) == b"READY=1\n"


def test_install_command_runs_the_script_of_the_core_only_if_its_hash_is_right(cluster):
    tools.require("curl", "wget")
    core, release = cluster.cores[0], cluster.directory / "release"
    assert core.ctl("edge", "token")["install"] is None
    write_file(release, "install.sh", SCRIPT)
    write_file(release, "tributary.tar.gz", ARCHIVE)
    answer, digest = core.ctl("edge", "token"), hashlib.sha256(ARCHIVE.encode()).hexdigest()
    served = processes.run(["curl", "-sk", f"https://{answer['join'][0]}/tributary.tar.gz"]).stdout
    assert hashlib.sha256(served.encode()).hexdigest() == digest
    for missing in ("curl", "wget"):
        printed = processes.run(["sh"], input=f"{missing}() {{ false; }}; {answer['install']}").stdout
        assert printed == f"edge --join {','.join(answer['join'])} --sha256 {digest} --token-file - {answer['token']}\n"
    write_file(release, "install.sh", SCRIPT + "# changed\n")
    assert answer["token"] not in processes.run(["sh"], input=answer["install"], fails=True).stdout


def test_upgrade_lock_goes_to_one_core_at_a_time_while_the_cluster_is_healthy_and_then_to_edges(cluster):
    (first, second, third), [edge] = cluster.cores, cluster.edges
    for node in (*cluster.cores, edge):
        installer(node, *WAIT, "report", "a1", "--automatic")
    installer(first, *WAIT, "acquire-lock", "b2")
    assert "core/core-1" in installer(second, "acquire-lock", "b2", fails=True)
    assert "core-1" in installer(edge, "acquire-lock", "b2", fails=True)
    installer(first, *WAIT, "report", "b2", "--automatic")
    third.kill()
    eventually(lambda: all(core.ctl("status")["health"]["level"] == "degraded" for core in (first, second)), every=1)
    assert "a core is " in installer(second, "acquire-lock", "b2", fails=True)
    cluster.start(third)
    for node in (second, third, edge):
        installer(node, *WAIT, "acquire-lock", "b2")
        installer(node, *WAIT, "report", "b2", "--automatic")
    assert {node["release"] for node in first.ctl("upgrade", "status", "--wait")["nodes"]} == {"b2"}


def test_failed_release_is_reported_and_tried_again_only_on_request(cluster):
    _, second, third = cluster.cores
    installer(second, *WAIT, "acquire-lock", "c3")
    installer(second, *WAIT, "report", "c3", "--failure", "it exits")
    assert "failed on core/core-2" in second.ctl_refusal("upgrade", "status", "--wait")
    assert "it exits" in installer(third, *WAIT, "acquire-lock", "c3", fails=True)
    third.ctl("upgrade", "retry")
    installer(third, *WAIT, "acquire-lock", "c3")


def test_health_command_distinguishes_a_healthy_edge_from_one_without_cores_and_from_none(cluster):
    [edge] = cluster.edges
    health = "health", f"--port-offset={edge.offset}"
    eventually(lambda: tributary(*health, "--strict"))
    for core in cluster.cores:
        core.stop()
    eventually(lambda: "core: no core " in tributary(*health, "--strict", fails=True).stderr, every=1)
    tributary(*health)
    edge.kill()
    assert "no node answers" in tributary(*health, fails=True).stderr
