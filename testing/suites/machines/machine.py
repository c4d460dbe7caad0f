"""A machine is a Debian root in podman, with systemd as process 1, on a bridge that leads nowhere else."""

import contextlib
import functools
import os
import ssl
import tempfile
from pathlib import Path

from testing.harness import otlp, processes, tools, write_file
from testing.harness.client import CALLS, Client
from testing.harness.waiting import eventually

# The release of Debian and the packages of each kind of machine. On-premises machines have no Python.
IMAGES = {
    "cloud": ("trixie", "curl,ca-certificates,python3,e2fsprogs,iproute2"),
    "on-premises": ("bookworm", "curl,sudo,rpm"),
    "ssh": ("bookworm", "curl,sudo,python3,openssh-server"),
    "old": ("bullseye", "wget,sudo"),
}
# The addresses of the test itself on the bridge. All public addresses are in 198.18.0.0/15.
GATEWAY, METADATA = "198.19.255.254", "169.254.169.254"
LIMITS = "--ulimit nofile=1024:4096 --ulimit nproc=10000:10000"
BOOT_UNIT = "[Service]\nType=oneshot\nExecStart=/bin/bash /boot-script\n[Install]\nWantedBy=multi-user.target\n"
PATIENCE_SECONDS = 600

run = functools.partial(processes.run, timeout=PATIENCE_SECONDS)


def install():
    programs = "podman", "runc", "iptables", "debootstrap", "openssl"
    tools.require(*programs, **{f"/usr/lib/podman/{name}": name for name in ("netavark", "aardvark-dns")})
    for kind in IMAGES:
        debian(kind)


def debian(kind):
    release, packages = IMAGES[kind]
    command = ["debootstrap", "--variant=minbase", f"--include=systemd,systemd-sysv,dbus,procps,{packages}", release]
    return (
        tools.installed(f"machine-{tools.digest(command)}", lambda home: tools.run([*command, home / "root"])) / "root"
    )


def ip(*commands):
    for command in commands:
        run(["ip", *command.split()])


def is_private(address):
    return address.startswith("10.")


def in_network_of(address, host):
    """Another address of the same private network."""
    return ".".join([*address.split(".")[:2], host])


class Site(contextlib.ExitStack):
    """The bridge, with all machines and disks. Use it inside `faults.isolated`."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.machines, self.bridges, self.count = folder, {}, set(), 0
        self.podman = (
            f"podman --root {folder}/podman --runroot /run/containers/run --tmpdir /run/containers/tmp".split()
        )
        self.podman += "--storage-driver vfs --cgroup-manager cgroupfs --events-backend none --runtime runc".split()
        for shared in ("/run/netns", "/run/containers"):
            run(["mount", "--mkdir", "-t", "tmpfs", "none", shared])
        ip("link add bridge0 type bridge", f"addr add {GATEWAY}/15 dev bridge0", f"addr add {METADATA}/32 dev bridge0")
        ip("link set bridge0 address 02:00:00:00:00:01 up")

    def __exit__(self, *details):
        for machine in list(self.machines.values()):
            print(f"The log of {machine.name} ends with:", *machine.log().splitlines()[-25:], sep="\n")
            machine.destroy()
        return super().__exit__(*details)

    def connect(self, namespace, address, device="eth0"):
        """Gives a network namespace this address. Each range 10.N.0.0/16 is a private network with its own bridge."""
        bridge, length = "bridge0", 15
        if is_private(address):
            bridge, length = f"private{address.split('.')[1]}", 16
            if bridge not in self.bridges:
                self.bridges.add(bridge)
                ip(f"link add {bridge} address 02:00:00:00:00:01 up type bridge")
                ip(f"addr add {in_network_of(address, '255.254')}/16 dev {bridge}")
        if device == "eth0":
            ip(f"netns add {namespace}", f"-n {namespace} link set lo up")
        outside = namespace + device.removeprefix("eth0")
        ip(f"link add {outside} type veth peer name {device} netns {namespace}")
        ip(f"link set {outside} master {bridge} up")
        # A machine that replaces another has its MAC address too, so that its neighbours find it at once.
        mac = "02:01:" + ":".join(f"{int(part):02x}" for part in address.split("."))
        ip(f"-n {namespace} link set {device} address {mac} up")
        ip(f"-n {namespace} addr add {address}/{length} dev {device}")

    def disk(self):
        """Returns the device of a blank disk."""
        with tempfile.NamedTemporaryFile(dir=self.folder) as image:
            image.truncate(4 << 30)
            device = run(["losetup", "--find", "--show", image.name]).stdout.strip()
        self.callback(run, ["losetup", "--detach", device])
        return device


class Machine:
    def __init__(self, site, name, address, kind, files=None, disk=None, memory="4g"):
        """`files` has texts by path, of which `/boot-script` runs at each boot. `disk` is a device and its path."""
        site.count += 1
        self.site, self.name, self.address, self.disk, self.memory = site, name, address, disk, memory
        self.id, self.helpers = f"m{site.count}", contextlib.ExitStack()
        self.folder = site.folder / self.id
        self.root, upper, work = parts = [self.folder / part for part in ("root", "upper", "work")]
        for part in parts:
            part.mkdir(parents=True)
        layers = f"lowerdir={debian(kind)},upperdir={upper},workdir={work}"
        run(["mount", "-t", "overlay", "overlay", "-o", layers, self.root])
        own = {"/etc/hosts": f"127.0.0.1 localhost {name}\n", "/etc/resolv.conf": ""}
        files = own | {"/etc/machine-id": os.urandom(16).hex() + "\n"} | (files or {})
        for path, text in files.items():
            write_file(self.root, path.lstrip("/"), text)
        if "/boot-script" in files:
            write_file(self.root, "etc/systemd/system/boot-script.service", BOOT_UNIT)
            run(["chroot", self.root, "systemctl", "enable", "boot-script.service"])
        site.connect(self.id, address)
        ip(f"-n {self.id} route add {METADATA} dev eth0")
        site.machines[name] = self

    def upload(self, file, path):
        Path(f"{self.root}{path}").write_bytes(file.read_bytes())

    def in_network(self, *command):
        return ["ip", "netns", "exec", self.id, *command]

    def boot(self):
        options = f"--detach --name {self.id} --hostname {self.name} --systemd always --no-hosts --dns none {LIMITS}"
        options += f" --network ns:/run/netns/{self.id} --memory {self.memory}"
        options += " --cap-add SYS_ADMIN,NET_ADMIN,SYS_PTRACE --security-opt seccomp=unconfined"
        options += f" --device {':'.join(self.disk)}" if self.disk else ""
        run([*self.site.podman, "run", *options.split(), "--rootfs", self.root, "/sbin/init"])
        eventually(lambda: self.sh("systemctl is-active basic.target") == "active")
        return self

    def shut_down(self):
        """Stops the node cleanly. A real shutdown would also make file systems of the host read-only."""
        self.sh("systemctl stop tributary", fails=None)
        self.power_off()

    def power_off(self):
        run([*self.site.podman, "rm", "--force", "--time", "0", self.id], fails=None)

    def destroy(self):
        self.power_off()
        self.helpers.close()
        ip(f"link delete {self.id}", f"netns delete {self.id}")
        run(["umount", "--lazy", self.root])
        del self.site.machines[self.name]

    def sh(self, script, user="root", fails=False):
        """Runs a script as if it was typed, so that it is in no process's arguments. Returns all its output."""
        done = run([*self.site.podman, "exec", "-i", "--user", user, self.id, "bash"], fails, input=script + "\n")
        return (done.stdout + done.stderr).strip()

    def ctl(self, words):
        return self.sh(f"tributary ctl {words} 2>/dev/null")

    def install_first_core(self, archive):
        """Installs a core from the unpacked archive. Returns a function that makes clients with a tenant's API key."""
        self.upload(archive, f"/root/{archive.name}")
        self.sh(f"cd && tar xzf {archive.name} && tributary-*/install.sh core --init --host {self.address} --zone a")
        key = self.ctl("key create all --tenant default --scope write,read")
        return functools.partial(tls_client, key=key, ca=self.ctl("ca show"))

    def log(self):
        return self.sh("journalctl --no-pager -u tributary -u tributary-follow -u boot-script", fails=None)

    def process_id(self):
        return self.sh("systemctl show --value -p MainPID tributary")

    def program(self):
        """The path of the binary that the node runs."""
        return self.sh(f"readlink /proc/{self.process_id()}/exe")


def tls_client(address, key, ca):
    """It ignores host names, because an edge's certificate names its load balancer, which does not exist here."""
    tls = ssl.create_default_context(cadata=ca)
    tls.check_hostname = False
    return Client(host=address).with_key(key, tls)


def once_up(call):
    """Repeats a call while its connection or one of its assertions fails, and returns its result."""

    def attempt():
        try:
            return [call()]
        except OSError as error:
            raise AssertionError(error) from None

    return eventually(attempt, PATIENCE_SECONDS)[0]


def send_and_await(edges, core, name):
    """Sends a span to each edge, and waits until the core answers with all of them, by region."""
    for edge in edges:
        once_up(functools.partial(otlp.send, edge, otlp.spans(1, "machines", name)))
    return once_up(lambda: core.await_total(f'sum by (region) ({CALLS}{{span_name="{name}"}})', len(edges)))
