"""The files in deploy/compose, with a real Docker and without Grafana."""

import functools
import json
import re
import time

import pytest

from testing.harness import ROOT, otlp, ports
from testing.harness.client import CALLS, Client
from testing.harness.peers import prometheus_image
from testing.suites.machines.docker import Docker, Programs
from testing.suites.machines.machine import GATEWAY, Machine, once_up, send_and_await

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "release")]

CORES, EDGES = ["core-1", "core-2", "core-3"], ["edge-eu", "edge-us"]


@pytest.fixture(scope="module")
def programs():
    return Programs()


@pytest.fixture
def docker(programs, site, archives):
    with Docker(programs, site.folder / "docker") as docker:
        docker("load", "--input", *archives.dist.glob("*-x86_64.image.tar"))
        docker.import_busybox("busybox:local")
        docker.compose = functools.partial(
            docker, "compose", cwd=ROOT / "deploy/compose", BUSYBOX_IMAGE="busybox:local"
        )
        yield docker


def containers(docker):
    """What Docker knows about each container, by the name of its service."""
    found = json.loads(docker("inspect", *docker("ps", "--all", "--quiet").split()))
    return {container["Config"]["Labels"]["com.docker.compose.service"]: container for container in found}


def assert_no_restarts(docker):
    restarts = {name: container["RestartCount"] for name, container in containers(docker).items()}
    assert not any(restarts.values()), restarts


def start_cluster(docker, *options):
    """The edges depend on all other services except Grafana."""
    began = time.monotonic()
    docker.compose(*options, "up", "--wait", *EDGES)
    print(f"The cluster has started in {time.monotonic() - began:.0f} s")
    assert all(containers(docker)[name]["State"]["Health"]["Status"] == "healthy" for name in CORES + EDGES)
    assert_no_restarts(docker)


def test_the_cluster_starts_and_stops_without_restarts(docker):
    cores, edges = [Client(offset) for offset in (0, 1, 2)], [Client(offset) for offset in (0, 10)]
    start_cluster(docker)
    assert len(send_and_await(edges, cores[2], "first")) == 2
    docker.compose("exec", "core-1", "tributary", "ctl", "status", "--wait")

    # The other ports of `tributary dev` are published too. Port 8889 counts from its first scrape.
    assert cores[0].is_up("/health/status", ports.HEALTH) and cores[0].is_up("/health", ports.API_ALIAS)
    assert cores[0].counters("^tributary_core_up$") and edges[0].is_up("/metrics", ports.SPAN_METRICS)
    send_and_await(edges, cores[2], "scraped")
    assert b'span_name="scraped"' in edges[0].request(ports.SPAN_METRICS, "GET", "/metrics").body

    # The image has no shell, an ordinary user and a read-only root.
    docker.compose("exec", "core-2", "sh", "-c", "true", fails=True)
    core = containers(docker)["core-2"]
    assert (core["Config"]["User"], core["HostConfig"]["ReadonlyRootfs"]) == ("65532:65532", True)

    docker.compose("stop", "core-1")
    send_and_await(edges, cores[1], "without-core-1")
    assert_no_restarts(docker)
    start_cluster(docker)

    # Docker kills no node, and the edges deliver their last counts before any core stops.
    for edge in edges:
        otlp.send(edge, otlp.spans(1, "machines", "last"))
    began = time.monotonic()
    docker.compose("stop")
    print(f"The cluster has stopped in {time.monotonic() - began:.0f} s")
    assert not {name: code for name, each in containers(docker).items() if (code := each["State"]["ExitCode"])}
    docker.compose("up", "--wait", *CORES)
    once_up(lambda: cores[0].await_total(f'sum({CALLS}{{service_name="machines"}})', 8))
    listed = docker.compose("exec", "core-1", "tributary", "ctl", "edge", "list")
    assert all(re.search(f"{name} .*signed off", listed) for name in EDGES), listed
    assert_no_restarts(docker)

    # The data outlives the containers, and demo.yaml adds traffic.
    docker.compose("down")
    start_cluster(docker, "--file", "compose.yaml", "--file", "demo.yaml")
    once_up(lambda: cores[0].await_total(f'count(sum by (region) ({CALLS}{{service_name!="machines"}}))', 2))
    cores[0].await_total(f'sum({CALLS}{{service_name="machines"}})', 8)
    assert_no_restarts(docker)


@pytest.mark.needs("prometheus")
def test_a_prometheus_agent_scrapes_for_the_cluster(docker, tmp_path):
    docker("load", "--input", prometheus_image.archive(tmp_path))
    docker.compose("--file", "compose.yaml", "--file", "prometheus-agent.yaml", "up", "--wait", "prometheus")
    once_up(lambda: Client().await_total('prometheus_agent_active_series{job="prometheus",region="eu-1"} > bool 0', 1))
    assert_no_restarts(docker)


def test_a_single_edge_sends_to_a_core_on_another_machine(docker, site, archives):
    core = Machine(site, "core", "198.18.0.1", "cloud").boot()
    client = core.install_first_core(archives.first)
    core.ctl(f"edge token --region laptop --host {GATEWAY} --token-file /root/token")
    join = {"TRIBUTARY_JOIN": f"{core.address}:7444", "TRIBUTARY_TOKEN": core.sh("cat /root/token")}
    docker.compose("--file", "edge.yaml", "up", "--wait", **join)
    send_and_await([client(GATEWAY)], client(core.address), "forwarded")
    assert_no_restarts(docker)
    docker.compose("--file", "edge.yaml", "stop", **join)
    assert "signed off" in core.ctl("edge list")
