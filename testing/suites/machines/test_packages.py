"""A package only delivers a release, and install.sh puts it into service. Both dpkg and rpm run on Debian here."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness.waiting import eventually
from testing.suites.machines.machine import Machine, run

pytestmark = pytest.mark.needs("dist")
needs_root = pytest.mark.root("starts containers")

# The machines reach no mirror. On Debian, the database of rpm has none of the packages that ours depends on.
INSTALL = {"deb": "apt-get install -y --reinstall --no-install-recommends", "rpm": "rpm --upgrade --force --nodeps"}
PURGE = {"deb": "apt-get purge -y tributary", "rpm": "rpm --erase tributary"}


@pytest.fixture(scope="module")
def failing(archives):
    return archives.failing_with_packages()


@pytest.fixture
def machine(site):
    return Machine(site, "node-1", "198.18.0.1", "on-premises").boot()


def install_package(machine, archive, kind):
    package = archive.with_name(archive.name.replace("tar.gz", kind))
    machine.upload(package, f"/opt/package.{kind}")
    return machine.sh(f"{INSTALL[kind]} /opt/package.{kind}")


def assert_runs(machine, archive):
    eventually(lambda: machine.sh("systemctl is-active tributary && tributary health"), every=1)
    sha256 = run(["sha256sum", archive]).stdout[:64]
    release = f"/opt/tributary/releases/{sha256[:16]}"
    assert machine.program() == f"{release}/bin/tributary"
    assert machine.sh(f"sha256sum {release}/tributary.tar.gz").startswith(sha256)


def reboot(machine):
    machine.power_off()
    machine.boot()


@needs_root
@pytest.mark.parametrize("kind", INSTALL)
def test_only_the_installer_changes_a_node(machine, archives, failing, kind):
    assert "No node is set up" in install_package(machine, archives.first, kind)
    machine.sh("tributary --version && ! systemctl cat tributary")
    for document in "docs/guides/operations.md", "CHANGELOG.md":
        machine.sh(f"runuser -u nobody -- test -r /usr/share/doc/tributary/{document}")
    machine.sh("tributary-install core --init")
    machine.sh("echo 'name: shop' | tributary ctl tenant apply -")

    before = machine.process_id()
    output = install_package(machine, failing, kind)
    assert "keeps its release" in output and "uninstall" not in output
    assert machine.process_id() == before
    machine.sh(f"kill -9 {before}")
    assert_runs(machine, archives.first)
    reboot(machine)
    assert_runs(machine, archives.first)

    # The rollback needs no earlier package. Afterwards the cluster refuses the upgrade lock for this release.
    assert "run again" in machine.sh("tributary-install", fails=True)
    assert_runs(machine, archives.first)
    before = machine.process_id()
    assert "is not tried again" in machine.sh("tributary-install", fails=True)
    assert "a release has failed on core/node-1" in machine.sh("tributary ctl status")
    assert sorted(re.findall(r"upgrade\.\w+", machine.ctl("audit"))) == ["upgrade.abort", "upgrade.install"]

    assert "its data stay" in machine.sh(PURGE[kind])
    assert machine.sh("find /usr -name '*tributary*'") == "/usr/local/bin/tributary"
    assert machine.process_id() == before
    reboot(machine)
    assert_runs(machine, archives.first)
    assert "shop" in machine.ctl("tenant list")


@needs_root
def test_an_upgrade_keeps_its_release_if_the_package_changes_while_it_waits_for_the_lock(machine, archives, failing):
    machine.upload(archives.next(), "/opt/other.tar.gz")
    install_package(machine, archives.first, "deb")
    machine.sh("tributary-install core --init --archive /opt/other.tar.gz")
    machine.sh(f"kill -STOP {machine.process_id()}")
    with ThreadPoolExecutor() as threads:
        upgrade = threads.submit(machine.sh, "tributary-install")
        eventually(lambda: machine.sh("pgrep -f acquire-lock"), every=1)
        install_package(machine, failing, "deb")
        machine.sh(f"kill -CONT {machine.process_id()}")
        upgrade.result()
    assert_runs(machine, archives.first)


@needs_root
def test_a_secret_that_only_root_can_read_is_noticed_before_the_restart(machine, archives):
    install_package(machine, archives.first, "deb")
    machine.sh("tributary-install core --init")
    key = "/etc/tributary/backup.key"
    machine.sh(f"echo 'backup: {{ encryption_key_file: {key} }}' > /etc/tributary/config.yaml")
    before = machine.process_id()
    assert "does not exist" in machine.sh("tributary-install", fails=True)
    machine.sh(f"echo {'ab' * 32} > {key} && chmod 600 {key}")
    assert f"cannot read {key}" in machine.sh("tributary-install", fails=True)
    assert machine.process_id() == before
    machine.sh(f"chgrp tributary {key} && chmod 640 {key} && tributary-install")
    assert machine.process_id() != before


def test_the_checksums_cover_all_files(archives):
    checked = run(["sha256sum", "--check", "SHA256SUMS"], cwd=archives.dist).stdout.splitlines()
    assert set(checked) == {f"{file.name}: OK" for file in archives.dist.glob("tributary-*")}


def test_the_list_of_dependencies_has_those_of_the_product_and_none_of_the_tests(archives):
    [file] = archives.dist.glob("*-dependencies.txt")
    text = file.read_text()
    licences = dict(re.findall(r"^(?:crate|npm) +(\S+) +\d\S+ +(.+)", text, re.M))
    assert licences["tokio"] == licences["rdkafka"] == licences["preact"] == "MIT"
    assert not {"proptest", "libfuzzer-sys", "esbuild", "tributary-node"} & licences.keys()
    assert "openssl/LICENSE.txt" in text and "rocksdb/LICENSE.Apache" in text
    assert (archives.release / "DEPENDENCIES.txt").read_text() == text
