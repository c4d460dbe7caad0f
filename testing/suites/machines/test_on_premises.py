"""A core that is installed by hand and offline, and on-premises edges that can reach nothing but that core."""

import re

import pytest

from testing.harness import processes, tools, write_file
from testing.harness.client import CALLS
from testing.harness.waiting import eventually
from testing.suites.machines.machine import GATEWAY, Machine, run, send_and_await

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


@pytest.fixture(scope="module")
def tinyproxy():
    tools.require(tinyproxy="tinyproxy-bin")


def new_edge(core, kind, token_flags=""):
    """Returns a machine without Tributary, and the install command for it."""
    edge = Machine(core.site, "edge", "198.18.1.1", kind, {"/etc/sudoers.d/owner": "owner ALL=(ALL) NOPASSWD: ALL\n"})
    edge.boot().sh("useradd --create-home owner")
    allow(edge, ADMIN, LINK)
    return edge, core.ctl(f"edge token --region site --host {edge.address} {token_flags}")


def allow(edge, *ports, address=CORE):
    rules = ["oif lo", "tcp sport 4318", *(f"ip daddr {address} {port}" for port in ports)]
    chain = "type filter hook output priority 0; policy drop; " + "".join(f"{rule} accept; " for rule in rules)
    run(edge.in_network("nft", "-f", "-"), input=f"flush ruleset\ntable ip site {{ chain out {{ {chain}}}; }}\n")


def test_an_edge_on_debian_11_is_installed_restarted_upgraded_and_uninstalled(core, archives):
    edge, command = new_edge(core, "old")

    def assert_works(name):
        send_and_await([core.client(edge.address)], core.client(CORE), name)

    def restart_is_refused(reason):
        edge.sh("systemctl restart tributary", fails=True)
        assert reason in edge.log().rpartition("is not applied")[2]
        assert_works(reason.replace(" ", "-"))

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
    restart_is_refused("rolled back")

    # A restart and a reload apply an edit, or fail with the reason and leave the node its earlier configuration.
    before = edge.process_id()
    edge.sh(f"echo 'edge: {{ windw: 5s }}' > {CONFIG}; systemctl reload tributary", fails=True)
    assert "no such field" in edge.log() and edge.process_id() == before
    restart_is_refused("no such field")
    # This one passes the check, and fails when the node starts.
    edge.sh(f"echo 'listen: {{ tls: {{ cert_file: /mnt, key_file: /mnt }} }}' > {CONFIG}")
    edge.sh("systemctl restart tributary", fails=True)
    assert_works("after-a-failed-start")
    for command in ("restart", "reload"):
        text = f"edge: {{ external_labels: {{ applied_by: {command} }} }}"
        edge.sh(f"echo '{text}' > {CONFIG}; systemctl {command} tributary")
        eventually(lambda text=text: edge.sh("cat /etc/tributary/last-good/config.yaml") == text, every=1)
        assert_works(command)
        assert core.client(CORE).query(f'{CALLS}{{span_name="{command}", applied_by="{command}"}}')

    # A setting of the cluster does not change with a file, and the status says how to change it.
    core.sh(f"echo 'store: {{ retention: {{ raw: 90d }} }}' > {CONFIG}; systemctl restart tributary")
    [advice] = eventually(lambda: re.findall("'(tributary ctl settings set .*?)'", core.sh("tributary ctl status")))
    core.sh(advice)
    assert "90d" in core.ctl("settings show") and "settings set" not in core.sh("tributary ctl status")

    # The script upgrades the core from an archive, and then the edge to the core's release.
    core.upload(archives.next(), "/root/next.tar.gz")
    core.sh(f"{INSTALL} --archive /root/next.tar.gz")
    before = edge.sh("readlink /opt/tributary/current")
    edge.sh(f": > {CONFIG}; systemctl reload tributary")
    eventually(lambda: edge.sh("cat /etc/tributary/last-good/config.yaml") == "", every=1)
    assert edge.sh("readlink /opt/tributary/current") == before, "a reload keeps the release"
    edge.sh(INSTALL, user="owner")
    assert edge.sh("readlink /opt/tributary/current") == core.sh("readlink /opt/tributary/current")
    assert "Nothing has changed" in edge.sh(INSTALL, user="owner")

    # Uninstalling keeps the data, so a later installation needs no token.
    edge.sh(f"cp /opt/tributary/current/tributary.tar.gz {INSTALL} /root; {INSTALL} uninstall")
    edge.sh("! pgrep tributary && cd && ./install.sh --archive tributary.tar.gz && rm install.sh tributary.tar.gz")
    assert_works("installed-again")
    edge.sh(f"{INSTALL} uninstall --with-data", user="owner")
    assert edge.sh(LEFT) == ""


def test_an_edge_that_reaches_only_a_proxy_for_port_443_is_installed_renewed_and_upgraded(tinyproxy, core, archives):
    core.sh(f"echo 'listen: {{ admin_extra: 0.0.0.0:443 }}' > {CONFIG}; {INSTALL}")
    core.ctl("settings set cluster.certificate_lifetime 1m")
    edge, command = new_edge(core, "on-premises", f"--join {CORE}:443")
    allow(edge, "tcp dport 3128", address=GATEWAY)
    config = write_file(core.site.folder, "tinyproxy.conf", "Port 3128\nBasicAuth site secret\nConnectPort 443\n")

    def identity():
        return edge.sh("sha256sum /var/lib/tributary/IDENTITY")

    with processes.background(["tinyproxy", "-d", "-c", config], core.site.folder / "tinyproxy.log"):
        output = edge.sh(f"export HTTPS_PROXY=http://site:secret@{GATEWAY}:3128; {command}", user="owner")
        assert "only over TCP" in output and "secret" not in output
        assert edge.sh("stat -c %a /etc/tributary/proxy.env") == "600"
        first = identity()
        eventually(lambda: identity() != first, every=2)

        core.upload(archives.next(), "/root/next.tar.gz")
        core.sh(f"{INSTALL} --archive /root/next.tar.gz")
        edge.sh(INSTALL, user="owner")
        assert edge.sh("readlink /opt/tributary/current") == core.sh("readlink /opt/tributary/current")
        send_and_await([core.client(edge.address)], core.client(CORE), "through-a-proxy")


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
    assert "only over TCP" in edge.sh(command, user="owner")
    edge.sh("tributary health --strict --delivered")
