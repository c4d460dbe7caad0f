"""A core that is installed by hand and offline, and racks that reach nothing but that core."""
import os
import re
import time

import lib
import nodes
from archives import read
from machine import Machine, run

CORE, RACK, OLD_RACK = "198.18.0.1", "198.18.1.1", "198.18.1.2"
# All that an installation has made, as far as it is left.
LEFT = """find / -xdev -iname '*tributary*' -not -path '/var/log/*'; ls /run | grep tributary; ls /tmp | grep '^tmp'
grep tributary /etc/passwd /etc/group; pgrep -a tributary; systemctl list-units --all --plain --no-legend 'tributary*'; true"""


def walk(report, site, archives):
    core = Machine(site, "core-1", CORE, "cloud", memory="8g").boot()
    with report.check("a core is installed from the unpacked archive") as note:
        name = os.path.basename(archives.first)
        core.write(f"/root/{name}", read(archives.first))
        began = time.monotonic()
        core.sh(f"cd && tar xzf {name} && tributary-*/install.sh core --init --host {CORE} --zone a")
        exposure = re.search(r"exposure level for \S+ (\S+ \w+)", core.sh("systemd-analyze security tributary").stdout)[1]
        note.say(f"{time.monotonic() - began:.1f} s; systemd rates its exposure as {exposure}")
    key, authority = (core.sh(f"tributary ctl {words} 2>/dev/null").stdout.strip() for words in ("key create all --tenant default --scope write,read", "ca show"))
    reader = nodes.client("core-1", CORE, key, authority)
    with report.check("the memory limits follow the machine"):
        operator = nodes.client("core-1", CORE, core.sh("cat /var/lib/tributary/operator.key").stdout.strip(), authority)
        assert "hard: 4GiB" in operator.api("status/config")["data"]["yaml"]

    rack, old_rack = new_rack(site, "rack", RACK, "rack"), new_rack(site, "old-rack", OLD_RACK, "old-rack")
    check_obstacles(report, core, rack)
    for machine in (rack, old_rack):
        check_life(report, core, machine, nodes.client(machine.name, machine.address, key, authority), reader)
    check_changes(report, archives, core, rack)
    with report.check("uninstalling keeps the data, and a later installation needs no token"):
        rack.sh("cp /opt/tributary/current/tributary.tar.gz /opt/tributary/current/install.sh /root; /opt/tributary/current/install.sh uninstall")
        rack.sh("! pgrep tributary && cd && ./install.sh --archive tributary.tar.gz && rm install.sh tributary.tar.gz")
        nodes.send_and_await([nodes.client("rack", RACK, key, authority)], reader, "installed-again")
    with report.check("after uninstalling with the data, nothing is left"):
        for machine in (rack, old_rack):
            machine.sh("/opt/tributary/current/install.sh uninstall --with-data", user="owner")
            left = machine.sh(LEFT).stdout
            assert not left, left


def new_rack(site, name, address, kind):
    rack = Machine(site, name, address, kind, {"/etc/sudoers.d/owner": "owner ALL=(ALL) NOPASSWD: ALL\n"}).boot()
    rack.sh("useradd --create-home owner")
    allow(rack, "tcp dport 7444", "udp dport 7443")
    return rack


def allow(rack, *ports):
    rules = "".join(f"ip daddr {CORE} {port} accept\n" for port in ports)
    table = f"flush ruleset\ntable ip site {{ chain out {{ type filter hook output priority 0; policy drop\noif lo accept\ntcp sport 4318 accept\n{rules}}}\n}}"
    run(*rack.in_network("nft", "-f", "-"), input=table + "\n")


def new_line(core, rack):
    return core.sh(f"tributary ctl edge token --region {rack.name} --host {rack.address} 2>/dev/null").stdout.strip()


def check_obstacles(report, core, rack):
    line = new_line(core, rack)

    def refused(words, script=line):
        done = rack.sh(script, user="owner", check=False)
        assert done.returncode and words in done.stdout, done.stdout
        assert not rack.sh(LEFT).stdout.replace("tributary-install.lock\n", ""), "something was installed"

    for file, words in (("install.sh", "did NOT match"), ("tributary.tar.gz", "another SHA-256")):
        with report.check(f"a changed {file} is refused"):
            path = f"/opt/tributary/current/{file}"
            core.sh(f"cp {path} /root/kept && echo 'touch /tributary-was-here' >> {path}")
            try:
                refused(words)
            finally:
                core.sh(f"cp /root/kept {path}")
    with report.check("another processor, an old glibc and a wrong clock are named"):
        for program, script, words in [
            ("uname", "echo Linux aarch64", "this machine is Linux aarch64"),
            ("getconf", "echo glibc 2.17", "this system has 2.17"),
            ("date", 'case $1 in -d) /bin/date "$@" ;; *) /bin/date -d "1 hour" "$@" ;; esac', "differ by 3"),
        ]:
            rack.sh(f"printf '#!/bin/sh\\n%s\\n' '{script}' > /usr/local/sbin/{program}; chmod +x /usr/local/sbin/{program}")
            try:
                refused(words)
            finally:
                rack.sh(f"rm /usr/local/sbin/{program}")
    with report.check("a wrong token is named, and blocked UDP"):
        done = rack.sh(re.sub(r"(trb1\.\w+\.)", r"\1x", line), user="owner", check=False)
        assert done.returncode and "the token is unknown" in done.stdout, done.stdout
        allow(rack, "tcp dport 7444")
        done = rack.sh(line, user="owner", check=False)
        assert done.returncode and "Allow UDP" in done.stdout, done.stdout
        allow(rack, "tcp dport 7444", "udp dport 7443")
        lib.eventually(60, lambda: rack.sh("tributary health --strict", check=False).returncode == 0 or None, every=1)
    rack.sh("/opt/tributary/current/install.sh uninstall --with-data")
    core.sh("tributary ctl edge remove rack --force")


def check_life(report, core, rack, edge, reader):
    system = rack.sh(". /etc/os-release; echo Debian $VERSION_ID, $(getconf GNU_LIBC_VERSION), $(basename $(command -v curl wget))").stdout.strip()
    with report.check(f"one line installs a rack with {system}") as note:
        line, began = new_line(core, rack), time.monotonic()
        rack.sh(line, user="owner")
        installed = time.monotonic() - began
        nodes.send_and_await([edge], reader, f"{rack.name}-installed")
        note.say(f"installed after {installed:.1f} s, its span is answered after {time.monotonic() - began:.1f} s")
        # sudo writes its arguments into the journal.
        secret, seen = re.search(r"trb1\.\w+\.(\S+)", line)[1], rack.sh("journalctl --no-pager; ps axww; grep -rs '' /etc/tributary /run/trib*; true").stdout
        assert "COMMAND=" in seen and secret not in seen
    with report.check("it is back after kill -9, and after a reboot") as note:
        began = time.monotonic()
        rack.sh(f"kill -9 {rack.process_id()}")
        nodes.once_up(lambda: edge.request(lib.OTLP_HTTP, "GET", "/"))
        killed = time.monotonic() - began
        nodes.send_and_await([edge], reader, f"{rack.name}-killed")
        rack.shut_down()
        began = time.monotonic()
        rack.boot()
        nodes.once_up(lambda: edge.request(lib.OTLP_HTTP, "GET", "/"))
        note.say(f"after {killed:.1f} s and {time.monotonic() - began:.1f} s")
        nodes.send_and_await([edge], reader, f"{rack.name}-rebooted")


def check_changes(report, archives, core, rack):
    install, config = "/opt/tributary/current/install.sh", "/etc/tributary/config.yaml"
    with report.check("an invalid configuration stops nothing, and one with which the node ends is taken back"):
        before = rack.process_id()
        done = rack.sh(f"echo 'edge: {{ windw: 5s }}' > {config}; {install}", check=False)
        assert done.returncode and "no such field" in done.stdout and rack.process_id() == before, done.stdout
        done = rack.sh(f"echo 'listen: {{ tls: {{ certificate: /none, key: /none }} }}' > {config}; {install}", check=False)
        assert done.returncode and "run again" in done.stdout and "cannot read /none" in done.stdout, done.stdout
        rack.sh(f"systemctl restart tributary && : > {config}")
    with report.check("run again, the script upgrades the core, and then gives the rack the core's release"):
        core.write("/root/next.tar.gz", read(archives.next()))
        core.sh(f"{install} --archive /root/next.tar.gz")
        rack.sh(install, user="owner")
        assert rack.sh("readlink /opt/tributary/current").stdout == core.sh("readlink /opt/tributary/current").stdout
        assert "Nothing has changed" in rack.sh(install, user="owner").stdout
        print(core.sh("tributary ctl upgrade status").stdout)
