"""The files in deploy/compose, with podman. Grafana's image is not needed."""
import os
import shutil
import subprocess
import time

import lib
import nodes
import tools
from archives import ROOT, find
from machine import GATEWAY, Machine, run

JOINING = ["core-2", "core-3", "edge-eu", "edge-us"]
SERVICES = ["core-1", *(f"token-{name}" for name in JOINING), *JOINING]


def podman_compose():
    return os.path.join(tools.venv("podman-compose", ["podman-compose==1.6.0"]), "podman-compose")


def walk(report, site, archives):
    folder = shutil.copytree(os.path.join(ROOT, "deploy"), os.path.join(site.folder, "deploy"))
    wrapper = os.path.join(site.folder, "podman.sh")
    with open(wrapper, "w") as script:
        script.write(f'#!/bin/sh\nexec {" ".join(site.podman)} --network-config-dir {site.folder}/networks "$@"\n')
    os.chmod(wrapper, 0o755)

    def compose(*words, **environment):
        limits = "--podman-run-args=--ulimit nofile=1024:4096 --ulimit nproc=10000:10000"
        return run(podman_compose(), "--podman-path", wrapper, limits, *words, cwd=os.path.join(folder, "compose"), env=os.environ | environment)

    run(wrapper, "load", "--input", find(os.path.dirname(archives.first), ".image.tar"))
    site.callback(run, wrapper, "rm", "--all", "--force", "--time", "0")
    cores, edges = [lib.Server("", offset, binary="none") for offset in (0, 1, 2)], [lib.Server("", offset, binary="none") for offset in (0, 10)]
    with report.check("spans of both edges are answered by a core") as note:
        began = time.monotonic()
        compose("up", "--detach", *SERVICES)
        answer = nodes.send_and_await(edges, cores[2], "first")
        note.say(f"after {time.monotonic() - began:.0f} s")
        assert len(answer) == 2, answer
        assert "three current replicas" in run(wrapper, "exec", "tributary_core-1_1", "tributary", "ctl", "status", "--wait")
    with report.check("the image has no shell, an ordinary user, a read-only root and a health check"):
        assert subprocess.run([wrapper, "exec", "tributary_core-2_1", "sh", "-c", "true"], capture_output=True).returncode
        assert run(wrapper, "inspect", "--format", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}", "tributary_core-2_1").split() == ["65532:65532", "true"]
        run(wrapper, "healthcheck", "run", "tributary_core-2_1")
    with report.check("the same while another core is stopped"):
        compose("stop", "core-1")
        nodes.send_and_await(edges, cores[1], "without-core-1")
    with report.check("the data outlives the containers, and demo.yaml adds traffic"):
        compose("down")
        compose("--file", "compose.yaml", "--file", "demo.yaml", "up", "--detach", *SERVICES)
        nodes.once_up(lambda: lib.counted(cores[0], f'count(sum by (region) ({lib.CALLS}{{service_name!="machines"}}))', 2))
        nodes.once_up(lambda: lib.counted(cores[0], f'sum({lib.CALLS}{{service_name="machines"}})', 4))
    compose("down")
    with report.check("a single edge forwards to a core elsewhere"):
        core = Machine(site, "core", "198.18.0.1", "cloud").boot()
        shutil.copy(archives.first, core.root + "/root/archive.tar.gz")
        core.sh(f"cd && tar xzf archive.tar.gz && tributary-*/install.sh core --archive archive.tar.gz --init --host {core.address}")
        core.sh(f"tributary ctl edge token --region laptop --host {GATEWAY} --out /root/token")
        key, authority = (core.sh(f"tributary ctl {words} 2>/dev/null").stdout.strip() for words in ("key create all --tenant default --scope write,read", "ca show"))
        compose("--file", "edge.yaml", "up", "--detach", TRIBUTARY_JOIN=f"{core.address}:7444", TRIBUTARY_TOKEN=core.sh("cat /root/token").stdout.strip())
        nodes.send_and_await([nodes.client("edge", GATEWAY, key, authority)], nodes.client("core", core.address, key, authority), "forwarded")
