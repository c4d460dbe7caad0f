"""Machines that run the previous release are upgraded and rolled back with the commands of the upgrade guide."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.compatibility import current_version, earlier_releases, pinned
from testing.harness.client import CALLS, total
from testing.suites.machines.machine import Machine, send_and_await

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "previous")]

INSTALL = "/opt/tributary/current/install.sh"


@pytest.fixture(scope="module")
def previous_archive(tmp_path_factory):
    return pinned.previous_archive(os.environ["TRIBUTARY_PREVIOUS_BIN"], tmp_path_factory.mktemp("previous"))


def test_the_installers_of_both_releases_work_together(previous_archive, site, archives):
    previous = earlier_releases()[-1].name
    current = current_version()
    first, *others = cores = [Machine(site, f"core-{n}", f"198.18.0.{n}", "on-premises").boot() for n in (1, 2, 3)]
    edges = [Machine(site, f"edge-{n}", f"198.18.1.{n}", "on-premises").boot() for n in (1, 2)]
    client = first.install_first_core(previous_archive)
    for core, zone in zip(others, "bc"):
        core.sh(first.ctl(f"core token --zone {zone} --host {core.address}"))
    for edge in edges:
        edge.sh(first.ctl(f"edge token --region {edge.name} --host {edge.address}"))
    stages = []

    def assert_works(stage, *versions):
        first.ctl("status --wait")
        running = [machine.sh(f"{machine.program()} --version") for machine in (*cores, *edges)]
        assert [text.split()[1] for text in running] == list(versions)
        stages.append(stage)
        send_and_await([client(edge.address) for edge in edges], client(first.address), stage)
        assert total(client(first.address).query(f'{CALLS}{{service_name="machines"}}')) == len(stages) * len(edges)

    assert_works("installed", *[previous] * 5)
    for core in cores:
        core.upload(archives.first.with_name(archives.first.name.replace("tar.gz", "deb")), "/opt/package.deb")
        core.sh("apt-get install -y --no-install-recommends /opt/package.deb")
    old_release = others[0].sh(f"readlink -f {os.path.dirname(INSTALL)}")
    others[0].sh("tributary-install")
    assert_works("half-way", previous, current, previous, previous, previous)
    others[0].sh(f"{INSTALL} --archive {old_release}/tributary.tar.gz")
    assert_works("rolled-back", *[previous] * 5)

    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda core: core.sh("tributary-install"), cores))
    # The installer of the previous release downloads the new one from the cores.
    edges[0].sh(INSTALL)
    assert_works("upgraded", *[current] * 4, previous)
    first.ctl("upgrade finish")
    for machine in first, *edges:
        machine.power_off()
        machine.boot()
    assert_works("finished", *[current] * 4, previous)
