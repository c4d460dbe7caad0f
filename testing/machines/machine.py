"""Machines on this machine: each is a Debian root in podman, with systemd as process 1, on a bridge that leads nowhere else."""
import contextlib
import os
import shutil
import subprocess
import tempfile
import time

import tools

# What the cloud images of Debian have, as far as the scripts need it. Racks get wget instead of curl, and no Python.
PACKAGES = {
    "cloud": ("bookworm", "systemd,systemd-sysv,dbus,curl,ca-certificates,python3,e2fsprogs,procps"),
    "rack": ("bookworm", "systemd,systemd-sysv,dbus,curl,sudo,procps"),
    "old-rack": ("bullseye", "systemd,systemd-sysv,dbus,wget,sudo,procps"),
}
# The address of this process on the bridge. All machines are in 198.18.0.0/15.
GATEWAY, METADATA = "198.19.255.254", "169.254.169.254"

BOOT_UNIT = """[Service]
Type=oneshot
ExecStart=/bin/bash /boot-script
[Install]
WantedBy=multi-user.target
"""


def run(*command, **options):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout}")
    return done.stdout


def debian(kind):
    """A root of Debian, made once. This needs the network, so call it before the namespace is entered."""
    suite, packages = PACKAGES[kind]
    root = os.path.join(tools.folder(), f"debian-{kind}")
    if not os.path.exists(root):
        print(f"installing Debian {suite} for the machines, once", flush=True)
        shutil.rmtree(root + ".partial", ignore_errors=True)
        run("debootstrap", "--variant=minbase", f"--include={packages}", suite, root + ".partial")
        os.rename(root + ".partial", root)
    return root


class Site(contextlib.ExitStack):
    """The bridge, with all machines and disks. The process must have namespaces of its own for the network and for mounts."""

    def __init__(self):
        super().__init__()
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="tributary-machines-"))
        self.podman = ["podman", "--root", f"{self.folder}/podman", "--runroot", f"{self.folder}/run", "--tmpdir", f"{self.folder}/tmp",
                       "--storage-driver", "vfs", "--cgroup-manager", "cgroupfs", "--events-backend", "none", "--runtime", "runc"]  # fmt: skip
        self.machines, self.count = {}, 0
        for shared in ("/run/netns", "/run/containers"):
            os.makedirs(shared, exist_ok=True)
            run("mount", "-t", "tmpfs", "none", shared)
        for words in ("link set lo up", "link add bridge0 type bridge", f"addr add {GATEWAY}/15 dev bridge0", f"addr add {METADATA}/32 dev bridge0",
                      "link set bridge0 address 02:00:00:00:00:01 up"):  # fmt: skip
            run("ip", *words.split())
        self.callback(lambda: [machine.destroy() for machine in list(self.machines.values())])

    def disk(self, gib=4):
        """Returns the device of a blank disk."""
        descriptor, image = tempfile.mkstemp(dir=self.folder)
        os.truncate(descriptor, gib << 30)
        os.close(descriptor)
        device = run("losetup", "--find", "--show", image).strip()
        self.callback(run, "losetup", "--detach", device)
        return device


class Machine:
    def __init__(self, site, name, address, kind, files=None, disk=None, memory="4g"):
        """`files` has texts by path, and `/boot-script` among them runs at each boot. `disk` is a device and its path inside."""
        self.site, self.name, self.address, self.disk, self.memory, self.helpers = site, name, address, disk, memory, []
        site.count += 1
        self.id = f"m{site.count}"
        self.folder = os.path.join(site.folder, self.id)
        self.root = os.path.join(self.folder, "root")
        for part in ("root", "upper", "work"):
            os.makedirs(os.path.join(self.folder, part))
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={debian(kind)},upperdir={self.folder}/upper,workdir={self.folder}/work", self.root)
        files = {"/etc/hosts": f"127.0.0.1 localhost {name}\n", "/etc/resolv.conf": "", "/etc/machine-id": os.urandom(16).hex() + "\n", **(files or {})}
        for path, text in files.items():
            self.write(path, text)
        if "/boot-script" in files:
            self.write("/etc/systemd/system/boot-script.service", BOOT_UNIT)
            run("systemctl", "--root", self.root, "enable", "boot-script.service")
        run("ip", "netns", "add", self.id)
        run("ip", "link", "add", self.id, "type", "veth", "peer", "name", "eth0", "netns", self.id)
        run("ip", "link", "set", self.id, "master", "bridge0", "up")
        # A machine that replaces another has its hardware address too, so that the neighbours find it at once.
        hardware = "02:01:" + ":".join(f"{int(part):02x}" for part in address.split("."))
        for words in ("link set lo up", f"link set eth0 address {hardware} up", f"addr add {address}/15 dev eth0", f"route add {METADATA} dev eth0"):
            run("ip", "-n", self.id, *words.split())
        site.machines[name] = self

    def write(self, path, content):
        os.makedirs(os.path.dirname(self.root + path), exist_ok=True)
        with open(self.root + path, "wb") as file:
            file.write(content if isinstance(content, bytes) else content.encode())

    def in_network(self, *command):
        return ["ip", "netns", "exec", self.id, *command]

    def boot(self):
        device = ["--device", ":".join(self.disk)] if self.disk else []
        run(*self.site.podman, "run", "--detach", "--name", self.id, "--hostname", self.name, "--systemd", "always", "--no-hosts", "--dns", "none",
            "--network", f"ns:/run/netns/{self.id}", "--memory", self.memory, "--cap-add", "SYS_ADMIN", "--security-opt", "seccomp=unconfined",
            "--ulimit", "nofile=1024:4096", "--ulimit", "nproc=10000:10000", *device, "--rootfs", self.root, "/sbin/init")  # fmt: skip
        while self.sh("systemctl is-active basic.target", check=False).returncode:
            time.sleep(0.1)
        return self

    def shut_down(self):
        """Stops the node in order. A real shutdown would make file systems read-only that belong to this machine too."""
        self.sh("systemctl stop tributary", check=False)
        self.pull_plug()

    def pull_plug(self):
        subprocess.run([*self.site.podman, "rm", "--force", "--time", "0", self.id], capture_output=True)

    def destroy(self):
        self.pull_plug()
        for helper in self.helpers:
            helper.kill()
            helper.wait()
        run("ip", "link", "delete", self.id)
        run("ip", "netns", "delete", self.id)
        run("umount", "--lazy", self.root)
        del self.site.machines[self.name]

    def sh(self, script, user="root", check=True):
        """Runs a script as if it was typed: it is in no arguments."""
        done = subprocess.run([*self.site.podman, "exec", "--interactive", "--user", user, self.id, "bash"], input=script + "\n",
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)  # fmt: skip
        if check and done.returncode:
            raise RuntimeError(f"{self.name}: {script[:200]}: exit {done.returncode}\n{done.stdout}")
        return done

    def log(self):
        return self.sh("journalctl --no-pager -o short-precise -u tributary -u tributary-follow -u boot-script", check=False).stdout

    def process_id(self):
        return self.sh("systemctl show --value -p MainPID tributary").stdout.strip()
