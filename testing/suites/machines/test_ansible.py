"""The playbook and the inventory in deploy/ansible, over SSH and with sudo."""

import itertools
import os
import re
import time

import pytest

from testing.harness import ROOT, tools, write_file
from testing.harness.waiting import eventually
from testing.suites.machines.machine import Machine, run, send_and_await, tls_client

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "release")]

EXAMPLE = ROOT / "deploy/ansible"
ADDRESSES = {"core-1": "198.18.0.1", "core-2": "198.18.0.2", "core-3": "198.18.0.3", "edge-1": "198.18.1.1"}
TOKEN = r"trb1\.\w+\."
# For this long, install.sh watches a node that it has upgraded.
STEADY_SECONDS = 10


@pytest.fixture(scope="module")
def ansible_playbook():
    tools.require(ssh="openssh-client")
    return tools.venv("ansible", ["ansible-core==2.22.1"]) / "ansible-playbook"


def new_machine(site, name, public_key):
    files = {
        "/etc/sudoers.d/owner": "owner ALL=(ALL) NOPASSWD: ALL\n",
        "/etc/ssh/authorized_keys": public_key,
        # PAM needs audit capabilities, which a container does not have.
        "/etc/ssh/sshd_config.d/test.conf": "AuthorizedKeysFile /etc/ssh/authorized_keys\nUsePAM no\n",
    }
    machine = Machine(site, name, ADDRESSES[name], "ssh", files).boot()
    machine.sh("useradd --create-home --password '*' owner")
    eventually(lambda: machine.sh("systemctl is-active ssh"))


@pytest.mark.timeout(1800, func_only=True)
def test_the_playbook_installs_upgrades_and_replaces_machines(site, archives, ansible_playbook):
    key, machines = site.folder / "key", site.machines
    run(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", key])
    public_key = key.with_suffix(".pub").read_text()
    for name in ADDRESSES:
        new_machine(site, name, public_key)
    inventory = re.sub(
        r"([\w-]+)\.example\.com", lambda host: ADDRESSES[host[1]], (EXAMPLE / "inventory.ini").read_text()
    )
    command = [ansible_playbook, "-vvv", "--inventory", write_file(site.folder, "inventory.ini", inventory)]
    command += ["--user", "owner", "--private-key", key, EXAMPLE / "playbook.yaml"]
    config = write_file(site.folder, "config.yaml", "store: { shards: 4 }\n")
    environment = os.environ | {
        "LC_ALL": "C.UTF-8",
        "ANSIBLE_HOME": str(site.folder / "ansible"),
        "ANSIBLE_HOST_KEY_CHECKING": "false",
        "ANSIBLE_PIPELINING": "true",
        "ANSIBLE_SSH_ARGS": "-o UserKnownHostsFile=/dev/null",
    }

    def play(archive, fails=False):
        """Returns the names of the machines that the playbook has changed."""
        variables, began = f"tributary_archive={archive} tributary_config={config}", time.monotonic()
        done = run([*command, "--extra-vars", variables], fails, env=environment)
        print(f"The playbook has run for {time.monotonic() - began:.0f} s")
        assert not re.search(TOKEN, done.stdout + done.stderr)
        return re.findall(r"^(\S+) +: ok=\d+ +changed=[1-9]", done.stdout, re.M)

    def on_each(script):
        return [machines[name].sh(script) for name in ADDRESSES]

    def start_times():
        return [
            int(micros) / 1e6
            for micros in on_each("systemctl show --value -p ExecMainStartTimestampMonotonic tributary")
        ]

    def assert_works(name, key_holder="core-1"):
        machines[key_holder].ctl("status --wait")
        edge, core = (tls_client(ADDRESSES[node], api_key, ca) for node in ("edge-1", "core-1"))
        send_and_await([edge], core, name)

    assert play(archives.first) == list(ADDRESSES)
    api_key = machines["core-1"].ctl("key create all --tenant default --scope write,read")
    ca = machines["core-1"].ctl("ca show")
    assert_works("installed")
    assert on_each("cat /etc/tributary/config.yaml") == [config.read_text().strip()] * len(ADDRESSES)
    # Ansible writes the arguments of its modules into the journal, and sudo writes its command lines.
    for seen in on_each("journalctl --no-pager; grep -rsI '' /run/trib* /etc/tributary /home /root /tmp; true"):
        assert "Invoked with" in seen and "COMMAND=" in seen and not re.search(TOKEN, seen)

    before = start_times()
    assert play(archives.first) == []
    assert start_times() == before

    # A release that fails is rolled back on the first core, and reaches no other machine.
    assert play(archives.failing(), fails=True) == ["core-1"]
    assert start_times()[0] > before[0] and start_times()[1:] == before[1:]

    releases = on_each("readlink /opt/tributary/current")
    assert play(archives.next()) == list(ADDRESSES)
    [release] = set(on_each("readlink /opt/tributary/current"))
    assert release not in releases
    assert all(later - earlier >= STEADY_SECONDS for earlier, later in itertools.pairwise(start_times()))
    assert_works("upgraded")

    # A blank machine in the place of the first core joins the cluster, once another core has an operator key.
    machines["core-1"].destroy()
    new_machine(site, "core-1", public_key)
    assert play(archives.next(), fails=True) == []
    machines["core-2"].ctl("key recover")
    assert play(archives.next()) == ["core-1"]
    assert_works("replaced", key_holder="core-2")
