"""Cores and edges that a test adds, stops, wipes and starts one by one."""
import json
import os
import re
import shutil
import ssl
import subprocess

import lib

LINK, ADMIN = 7443, 7444
APART = 20  # between the ports of two processes
EXPOSED = {"address": "0.0.0.0"}  # as the section `listen`, it makes a node demand TLS and keys


class Node(lib.Server):
    """A core or an edge. Each start writes `config` to its file."""

    def __init__(self, fleet, role, name, offset, config, *token_flags):
        directory = os.path.join(fleet.directory, name)
        os.mkdir(directory)
        super().__init__(directory, offset, binary=fleet.binary, role=role)
        self.fleet, self.name, self.config, self.token_flags = fleet, name, config, token_flags
        self.file = os.path.join(directory, "config.yaml")

    def spawn(self):
        with open(self.file, "w") as text:
            json.dump(self.config, text)  # JSON is YAML
        self.flags = ("--config", self.file, *(() if os.path.exists(self.data) else self.first_flags()))
        super().spawn()

    def first_flags(self):
        """The first core founds the cluster. Any other node gets a token from a core that runs."""
        if not self.fleet.running():
            return "--init", "--name", self.name, *self.token_flags
        core = next(core for core in self.fleet.running() if core.banner)
        answer, file = core.ctl(self.role, "token", "--name", self.name, *self.token_flags), os.path.join(self.directory, "token")
        with open(file, "w") as text:
            text.write(answer["token"])
        return "--join", ",".join(answer["join"]), "--token-file", file

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.data)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def ctl_text(self, *arguments):
        return self.fleet.run("ctl", *arguments, "--address", f"localhost:{self.port(ADMIN)}", "--data", self.data, *self.fleet.key_flags)

    def ctl(self, *arguments):
        return json.loads(self.ctl_text(*arguments, "-o", "json"))

    def refusal(self, *arguments):
        """What `ctl` says to a command that has to fail."""
        try:
            self.ctl_text(*arguments)
        except AssertionError as refused:
            return str(refused)
        raise AssertionError(f"ctl {' '.join(arguments)} was not refused")

    def by_label(self, metric, label):
        page = lib.http_request(self.port(lib.SELF_METRICS), "GET", "/metrics").body.decode()
        return {key: float(value) for key, value in re.findall(rf'^{metric}\{{.*{label}="(.*?)".*\}} (\S+)$', page, re.M)}

    def cpu_seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")


class Fleet:
    """A cluster with a core for each letter of `zones`. The one that starts first founds it."""

    def __init__(self, directory, zones, binary=None, patience=120, **config):
        self.directory, self.binary, self.patience = directory, binary or lib.default_binary(), patience
        self.offset, self.edges, self.key_flags = lib.free_offset(), [], ()
        self.cores = [
            Node(self, "core", f"core-{index + 1}", self.offset + APART * index, {"link": {}} | config, "--zone", zone)
            for index, zone in enumerate(zones)
        ]

    def add_edge(self, name, **edge):
        offset = self.offset + APART * (len(self.cores) + len(self.edges))
        listen = self.cores[0].config.get("listen", {})
        hosts = ("--host", "127.0.0.1", "--host", "localhost") if "address" in listen else ()  # the names in its certificate
        self.edges.append(Node(self, "edge", name, offset, {"link": {}, "edge": edge, "listen": listen}, "--region", name, *hosts))
        return self.edges[-1]

    def start(self, *nodes):
        """Starts nodes together, but the founder of the cluster before the others."""
        if not self.key_flags:
            founder, *nodes = nodes
            self.start_together([founder])
            self.key_flags = "--key-file", shutil.copy(os.path.join(founder.data, "operator.key"), self.directory)
        self.start_together(nodes)

    def start_together(self, nodes):
        for node in nodes:
            node.spawn()
        for node in nodes:
            assert node.heard.wait(self.patience) and node.banner, f"{node.name} does not start: {open(node.log).read()[-500:]}"

    def authority(self):
        """The file with the certificate that clients trust."""
        return os.path.join(self.cores[0].data, "ca.pem")

    def tls(self):
        return ssl.create_default_context(cafile=self.authority())

    def apply_tenant(self, name, **fields):
        file = os.path.join(self.directory, f"{name}.yaml")
        with open(file, "w") as text:
            json.dump({"name": name, **fields}, text)
        self.cores[0].ctl("tenant", "apply", file)

    def create_key(self, name, *flags):
        return self.cores[0].ctl("key", "create", name, *flags)["key"]

    def running(self):
        return [core for core in self.cores if core.is_running()]

    def settle(self):
        """Waits until all running cores say that all is well, and returns the status."""
        return [core.ctl("status", "--wait") for core in reversed(self.running())][-1]

    def run(self, *arguments):
        done = subprocess.run([self.binary, *arguments], capture_output=True, text=True, timeout=self.patience)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in (*self.edges, *self.cores):
            node.kill()
