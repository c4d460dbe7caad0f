"""Cores and edges that a test adds, stops, wipes and starts one by one."""
import json
import os
import re
import shutil
import subprocess

import lib

LINK, ADMIN = 7443, 7444
APART = 20  # between the ports of two processes


class Node(lib.Server):
    """A core or an edge. Each start writes `config` to its file."""

    def __init__(self, fleet, role, name, offset, config):
        directory = os.path.join(fleet.directory, name)
        os.mkdir(directory)
        self.file = os.path.join(directory, "config.yaml")
        super().__init__(directory, offset, "--config", self.file, binary=fleet.binary, role=role)
        self.fleet, self.name, self.config = fleet, name, config
        config["link"]["certificates"] = os.path.join(directory, "certificates")
        self.issue()

    def issue(self, *flags):
        self.fleet.run("ctl", "ca", "issue", f"{self.role}/{self.name}", "--ca", self.fleet.authority,
                       "--out", self.config["link"]["certificates"], *flags)  # fmt: skip

    def spawn(self):
        with open(self.file, "w") as text:
            json.dump(self.config, text)  # JSON is YAML
        super().spawn()

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.data)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def ctl_text(self, *arguments):
        return self.fleet.run("ctl", *arguments, "--address", f"localhost:{self.port(ADMIN)}")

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
    """A cluster with a core for each letter of `zones`. The first ones form it, and the others can join."""

    def __init__(self, directory, zones, first=3, binary=None, patience=120, **config):
        self.directory, self.binary, self.patience = directory, binary or lib.default_binary(), patience
        self.offset, self.authority, self.edges = lib.free_offset(), os.path.join(directory, "authority"), []
        self.run("ctl", "ca", "init", self.authority)
        self.links = [f"127.0.0.1:{LINK + self.offset + APART * index}" for index in range(len(zones))]
        self.cores = [
            Node(self, "core", f"core-{index + 1}", self.offset + APART * index,
                 config | {"link": {"initial_members": self.links[:first], "zone": zone}})
            for index, zone in enumerate(zones)
        ]  # fmt: skip

    def add_edge(self, name, **edge):
        offset = self.offset + APART * (len(self.cores) + len(self.edges))
        config = {"link": {"cores": self.links}, "edge": edge | {"external_labels": {"region": name}}}
        self.edges.append(Node(self, "edge", name, offset, config))
        return self.edges[-1]

    def start(self, *nodes):
        """Starts nodes together, as the first cores need it."""
        for node in nodes:
            node.spawn()
        for node in nodes:
            assert node.heard.wait(self.patience) and node.banner, f"{node.name} does not start: {node.log}"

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
