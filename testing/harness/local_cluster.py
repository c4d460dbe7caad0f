"""The cluster that `deploy/cluster` starts, controlled through its `cluster.json` as a user's script would."""

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

from testing.harness import ROOT, ports, processes, write_file
from testing.harness.client import Client
from testing.harness.server import ctl_successes, default_binary, tributary
from testing.harness.waiting import eventually


@contextlib.contextmanager
def local_cluster(directory, cores, edges, *flags, config=None):
    """Yields the processes, the cores first, when all of them answer."""
    home = Path(directory, "cluster")
    command = [ROOT / "deploy/cluster", "--binary", default_binary(), "--dir", home, *flags]
    command += [f"--cores={cores}", f"--edges={edges}", f"--port-offset={ports.free_offset(cores + edges)}"]
    command += ["--config", write_file(directory, "config.json", config or {})]
    with processes.background(command, Path(directory, "cluster.log")) as script, contextlib.ExitStack() as running:
        eventually(lambda: (home / "cluster.json").exists() or script.poll() is not None)
        described = json.loads((home / "cluster.json").read_text())["processes"]
        nodes = [Process(process, home / f"{process['name']}.log") for process in described]
        for node in nodes:
            running.callback(node.kill)
        for node in nodes:
            node.await_ready()
        yield nodes


class Process(Client):
    """One entry of `cluster.json`: a process that can be killed, and started again with its command."""

    def __init__(self, described, log):
        super().__init__(int(described["api"].rsplit(":", 1)[1]) - ports.API)
        self.name, self.region, self.command = described["name"], described["region"], described["command"]
        self.pid, self.log, self._child = described["pid"], log, None
        self.data = Path(self.command[self.command.index("--data") + 1])
        processes.logs[Path(log)] = None

    def start(self):
        with processes.open_log(self.log) as log:
            self._child = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.pid = self._child.pid
        self.await_ready()

    def await_ready(self):
        eventually(lambda: self.is_up("/"))

    def kill(self):
        if self._child:
            self._child.kill()
            self._child.wait()
        elif self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            eventually(lambda: not os.path.exists(f"/proc/{self.pid}"))
        self.pid = self._child = None

    def ctl(self, *arguments):
        address = f"localhost:{self.port(ports.ADMIN)}"
        done = tributary("ctl", *arguments, "--address", address, "-o", "json", successes=ctl_successes(arguments))
        return json.loads(done.stdout)
