"""A core that is installed by hand and offline, and on-premises edges that can reach nothing but that core."""

import re

import pytest

from testing.harness.waiting import eventually
from testing.suites.machines.machine import Machine, run, send_and_await

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "release")]

CORE, ADMIN, LINK = "198.18.0.1", "tcp dport 7444", "udp dport 7443"
INSTALL, CONFIG = "/opt/tributary/current/install.sh", "/etc/tributary/config.yaml"
# Lists what is left of an installation.
LEFT = """find / -xdev -iname '*tributary*' -not -path '/var/log/*'; ls /run | grep tributary; ls /tmp | grep '^tmp'
grep tributary /etc/passwd /etc/group; pgrep -a tributary
systemctl list-units --all --plain --no-legend 'tributary*'; true"""


@pytest.fixture
def core(site, archives):
    core = Machine(site, "core-1", CORE, "cloud", memory="8g").boot()
    core.client = core.install_first_core(archives.first)
    return core


def new_edge(core, kind):
    """Returns a machine without Tributary, and the install command for it."""
    edge = Machine(core.site, "edge", "198.18.1.1", kind, {"/etc/sudoers.d/owner": "owner ALL=(ALL) NOPASSWD: ALL\n"})
    edge.boot().sh("useradd --create-home owner")
    allow(edge, ADMIN, LINK)
    return edge, core.ctl(f"edge token --region site --host {edge.address}")


def allow(edge, *ports):
    rules = ["oif lo", "tcp sport 4318", *(f"ip daddr {CORE} {port}" for port in ports)]
    chain = "type filter hook output priority 0; policy drop; " + "".join(f"{rule} accept; " for rule in rules)
    run(edge.in_network("nft", "-f", "-"), input=f"flush ruleset\ntable ip site {{ chain out {{ {chain}}}; }}\n")


def test_an_edge_on_debian_11_is_installed_restarted_upgraded_and_uninstalled(core, archives):
    edge, command = new_edge(core, "old")

    def assert_works(name):
        send_and_await([core.client(edge.address)], core.client(CORE), name)

    operator = core.client(CORE, key=core.sh("cat /var/lib/tributary/operator.key"))
    memory_bytes = operator.counters_by("tributary_memory_limit_bytes", "limit")["total"]
    assert memory_bytes == (8 << 30) * 90 // 100, "the limits must follow the machine's memory"
    edge.sh(command, user="owner")
    assert_works("installed")
    # sudo writes its arguments into the journal.
    seen = edge.sh("journalctl --no-pager; ps axww; grep -rs '' /etc/tributary /run/trib*; true")
    assert "COMMAND=" in seen and re.search(r"trb1\.\w+\.(\S+)", command)[1] not in seen

    edge.sh(f"kill -9 {edge.process_id()}")
    assert_works("killed")
    edge.shut_down()
    edge.boot()
    assert_works("rebooted")

    # An invalid configuration stops nothing, and one with which the node exits is rolled back.
    # A folder passes the installer's check of files.
    before = edge.process_id()
    assert "no such field" in edge.sh(f"echo 'edge: {{ windw: 5s }}' > {CONFIG}; {INSTALL}", fails=True)
    assert edge.process_id() == before
    output = edge.sh(
        f"echo 'listen: {{ tls: {{ cert_file: /srv, key_file: /srv }} }}' > {CONFIG}; {INSTALL}", fails=True
    )
    assert "run again" in output and "cannot read /srv" in output
    edge.sh(f"systemctl restart tributary && : > {CONFIG}")

    # The script upgrades the core from an archive, and then the edge to the core's release.
    core.upload(archives.next(), "/root/next.tar.gz")
    core.sh(f"{INSTALL} --archive /root/next.tar.gz")
    edge.sh(INSTALL, user="owner")
    assert edge.sh("readlink /opt/tributary/current") == core.sh("readlink /opt/tributary/current")
    assert "Nothing has changed" in edge.sh(INSTALL, user="owner")

    # Uninstalling keeps the data, so a later installation needs no token.
    edge.sh(f"cp /opt/tributary/current/tributary.tar.gz {INSTALL} /root; {INSTALL} uninstall")
    edge.sh("! pgrep tributary && cd && ./install.sh --archive tributary.tar.gz && rm install.sh tributary.tar.gz")
    assert_works("installed-again")
    edge.sh(f"{INSTALL} uninstall --with-data", user="owner")
    assert edge.sh(LEFT) == ""


def test_the_install_command_names_each_obstacle(core):
    edge, command = new_edge(core, "on-premises")

    def assert_refused(words):
        assert words in edge.sh(command, user="owner", fails=True)
        assert edge.sh(LEFT) in ("", "tributary-install.lock")

    for file, words in (("install.sh", "did NOT match"), ("tributary.tar.gz", "another SHA-256")):
        path = f"/opt/tributary/current/{file}"
        core.sh(f"cp {path} /root/kept && echo 'touch /tributary-was-here' >> {path}")
        assert_refused(words)
        core.sh(f"cp /root/kept {path}")
    for program, script, words in [
        ("uname", "echo Linux riscv64", "this machine is Linux riscv64"),
        ("uname", "echo Linux aarch64", "the archive is for x86_64, and this machine is Linux aarch64"),
        ("getconf", "echo glibc 2.17", "this system has 2.17"),
        ("date", 'case $1 in -d) /bin/date "$@" ;; *) /bin/date -d "1 hour" "$@" ;; esac', "differ by 3"),
    ]:
        path = f"/usr/local/sbin/{program}"
        edge.sh(f"printf '#!/bin/sh\\n%s\\n' '{script}' > {path}; chmod +x {path}")
        assert_refused(words)
        edge.sh(f"rm {path}")
    assert "the token is unknown" in edge.sh(re.sub(r"(trb1\.\w+\.)", r"\1x", command), user="owner", fails=True)
    allow(edge, ADMIN)
    assert "Allow UDP" in edge.sh(command, user="owner", fails=True)
    allow(edge, ADMIN, LINK)
    eventually(lambda: edge.sh("tributary health --strict && echo healthy"), every=1)
