"""The files in deploy/compose, with podman and without Grafana."""

import os
import shutil

import pytest

from testing.harness import ROOT, tools, write_file
from testing.harness.client import CALLS, Client
from testing.suites.machines.machine import GATEWAY, LIMITS, Machine, once_up, run, send_and_await

pytestmark = pytest.mark.root("starts containers")

JOINING = ["core-2", "core-3", "edge-eu", "edge-us"]
SERVICES = ["core-1", *(f"token-{name}" for name in JOINING), *JOINING]


@pytest.fixture(scope="module")
def podman_compose():
    return tools.venv("podman-compose", ["podman-compose==1.6.0"]) / "podman-compose"


def test_the_cluster_the_demo_and_the_single_edge(site, archives, podman_compose):
    folder = shutil.copytree(ROOT / "deploy", site.folder / "deploy") / "compose"
    script = f'#!/bin/sh\nexec {" ".join(site.podman)} --network-config-dir {site.folder}/networks "$@"\n'
    podman = write_file(site.folder, "podman.sh", script)
    podman.chmod(0o755)

    def compose(*words, **environment):
        command = [podman_compose, "--podman-path", podman, f"--podman-run-args={LIMITS}", *words]
        run(command, cwd=folder, env=os.environ | environment)

    run([podman, "load", "--input", *archives.dist.glob("*-x86_64.image.tar")])
    site.callback(run, [podman, "rm", "--all", "--force", "--time", "0"])
    cores, edges = [Client(offset) for offset in (0, 1, 2)], [Client(offset) for offset in (0, 10)]
    compose("up", "--detach", *SERVICES)
    assert len(send_and_await(edges, cores[2], "first")) == 2
    run([podman, "exec", "tributary_core-1_1", "tributary", "ctl", "status", "--wait"])

    # The image has no shell, an ordinary user, a read-only root and a health check.
    container, fields = "tributary_core-2_1", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}"
    run([podman, "exec", container, "sh", "-c", "true"], fails=True)
    assert run([podman, "inspect", "--format", fields, container]).stdout.split() == ["65532:65532", "true"]
    run([podman, "healthcheck", "run", container])

    compose("stop", "core-1")
    send_and_await(edges, cores[1], "without-core-1")

    # The data outlives the containers, and demo.yaml adds traffic.
    compose("down")
    compose("--file", "compose.yaml", "--file", "demo.yaml", "up", "--detach", *SERVICES)
    once_up(lambda: cores[0].await_total(f'count(sum by (region) ({CALLS}{{service_name!="machines"}}))', 2))
    cores[0].await_total(f'sum({CALLS}{{service_name="machines"}})', 4)
    compose("down")

    # A single edge sends to a core on another machine.
    core = Machine(site, "core", "198.18.0.1", "cloud").boot()
    client = core.install_first_core(archives.first)
    core.ctl(f"edge token --region laptop --host {GATEWAY} --out /root/token")
    join = {"TRIBUTARY_JOIN": f"{core.address}:7444", "TRIBUTARY_TOKEN": core.sh("cat /root/token")}
    compose("--file", "edge.yaml", "up", "--detach", **join)
    send_and_await([client(GATEWAY)], client(core.address), "forwarded")
