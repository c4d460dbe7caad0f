"""Cores and edges that a test adds, stops, wipes and starts one by one."""

import json
import shutil
import ssl
from pathlib import Path

from testing.harness import write_file
from testing.harness.ports import ADMIN
from testing.harness.server import Server
from testing.harness.waiting import DEADLINE_SECONDS, eventually

# The section `listen` of a node that demands TLS and API keys.
EXPOSED = {"address": "0.0.0.0", "hosts": ["localhost"]}


class Cluster:
    """A cluster with one core for each letter of `zones`, and `config` as the configuration of the cores.

    Nothing runs before `start`. `patience` is the number of seconds that a start or a `ctl` command may take.
    """

    def __init__(self, directory, zones, binary=None, patience=DEADLINE_SECONDS, **config):
        self.directory, self.binary, self.patience = Path(directory), binary, patience
        self.edges, self.key_file = [], None  # `ctl` sends the API key in `key_file`.
        self.lost, self.first_flags = [], ("--init",)
        self.cores = [
            Node(self, "core", f"core-{number}", dict(config), "--zone", zone) for number, zone in enumerate(zones, 1)
        ]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in (*self.edges, *self.cores, *self.lost):
            node.__exit__()

    def add_edge(self, name, **edge):
        """Adds an edge whose region is its name. Its section `edge` is that of the cores, updated with `edge`."""
        of_cores = self.cores[0].config
        config = {"edge": of_cores.get("edge", {}) | edge, "listen": of_cores.get("listen", {})}
        hosts = ("--host", "127.0.0.1", "--host", "localhost") if "address" in config["listen"] else ()
        self.edges.append(Node(self, "edge", name, config, "--region", name, *hosts))
        return self.edges[-1]

    def start(self, *nodes):
        """Starts these nodes together, by default all. In a new cluster the first one bootstraps it beforehand."""
        nodes = list(nodes or (*self.cores, *self.edges))
        if not self.key_file:
            first = nodes.pop(0)
            first.start(self.patience)
            self.key_file = Path(shutil.copy(first.data / "operator.key", self.directory))
        for node in nodes:
            node.spawn()
        for node in nodes:
            node.await_ready(self.patience)

    def restore(self, zones, *flags, source=None):
        """Kills all cores and deletes their disks. Then new ones, on other ports, restore the cluster."""
        lost, config = self.cores, self.cores[0].config
        for core in self.running():
            core.process.kill()
        for core in lost:
            core.kill()
            shutil.rmtree(core.data, ignore_errors=True)
        self.lost += lost
        numbered = enumerate(zones, len(self.lost) + 1)
        self.cores = [Node(self, "core", f"core-{number}", dict(config), "--zone", zone) for number, zone in numbered]
        # The old cores are known to be gone, so the new one need not watch the bucket first.
        self.first_flags = "--restore", source or config["backup"]["url"], "--take-over", *flags
        self.cores[0].start(self.patience)

    def point_edges_at(self, core):
        """Restarts the edges with the address of a core of the restored cluster."""
        for edge in self.edges:
            if edge.is_running():
                edge.stop()
            edge.flags = "--join", f"localhost:{core.port(ADMIN)}"
        self.start(*self.edges)

    def running(self):
        return [core for core in self.cores if core.is_running()]

    def settle(self):
        """Waits until all running cores report a healthy cluster, and returns the status of the first."""
        return [core.ctl("status", "--wait") for core in reversed(self.running())][-1]

    def restorable_time(self):
        """Waits until the backup can restore a time that is later than all data so far, and returns that time."""

        def latest():
            return self.cores[0].ctl("backup", "list")["periods"][-1]["to"]

        self.cores[0].ctl("backup", "create")
        began = latest()
        return eventually(lambda: (found := latest()) > began and found)

    def ca_file(self):
        return self.cores[0].data / "ca.pem"

    def tls(self):
        return ssl.create_default_context(cafile=self.ca_file())

    def apply_tenant(self, name, **fields):
        self.cores[0].ctl("tenant", "apply", write_file(self.directory, f"{name}.yaml", {"name": name, **fields}))

    def create_key(self, name, *flags):
        return self.cores[0].ctl("key", "create", name, *flags)["key"]

    def await_tenant_registry(self):
        """Waits until all edges know the latest tenants and API keys."""
        eventually(lambda: not any(edge["behind"] for edge in self.cores[0].ctl("edge", "list")))

    def tenant_clients(self, name, **fields):
        """Creates a tenant and an API key with all scopes. Returns the tenant's client of each core and edge."""
        self.apply_tenant(name, **fields)
        key = self.create_key(name, "--tenant", name, "--scope", "write,read,delete")
        self.await_tenant_registry()
        return [node.with_key(key, self.tls()) for node in (*self.cores, *self.edges)]


class Node(Server):
    """A core or an edge of a `Cluster`. If its data folder does not exist, it bootstraps the cluster or joins it."""

    def __init__(self, cluster, role, name, config, *token_flags):
        super().__init__(cluster.directory / name, config=config, binary=cluster.binary, role=role)
        self.cluster, self.name, self.token_flags = cluster, name, token_flags

    def command(self):
        if self.data.exists():
            return super().command()
        if not self.cluster.running():
            return [*super().command(), *self.cluster.first_flags, "--name", self.name, *self.token_flags]
        core = next(core for core in self.cluster.running() if core.is_ready)
        answer = core.ctl(self.role, "token", "--name", self.name, *self.token_flags)
        token_file = write_file(self.directory, "token", answer["token"])
        return [*super().command(), "--join", ",".join(answer["join"]), "--token-file", str(token_file)]

    def identity(self):
        """The node's private key and its credentials."""
        return json.loads((self.data / "IDENTITY").read_text())

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.data)

    def run_ctl(self, *arguments, **options):
        key = "--api-key-file", self.cluster.key_file
        return super().run_ctl(*arguments, *key, **{"timeout": self.cluster.patience} | options)
