"""One process of the binary under test."""

import json
import os
import signal
import subprocess
import threading
import time
from pathlib import Path

from testing.harness import ports, processes, write_file
from testing.harness.client import Client
from testing.harness.waiting import DEADLINE_SECONDS

# The exit codes of `ctl status`. The last one needs `--strict`.
HEALTHY, DEGRADED, UNHEALTHY, HAS_WARNINGS = 0, 3, 4, 5
FIRST_EDGE_GROUP = 30_000


def default_binary():
    """The binary under test, which `testing.builds` has built unless the user has named one."""
    return os.path.abspath(os.environ["TRIBUTARY_BIN"])


def tributary(*arguments, **options):
    """Runs a command of the binary to its end, with the options of `processes.run`."""
    return processes.run([default_binary(), *arguments], **options)


def ctl_successes(arguments):
    """A test that only looks at the status also accepts the exit codes of a degraded or an unhealthy cluster."""
    return (HEALTHY,) if "--wait" in arguments else (HEALTHY, DEGRADED, UNHEALTHY)


def quick(**sections):
    """A configuration with two shards, in which a span can be queried after about a second instead of twelve."""
    defaults = {
        "edge": {"window": "1s", "grace": "0s", "shutdown": {"delay": "0s", "timeout": "3s"}},
        "store": {"shards": 2},
    }
    return sections | {name: fields | sections.get(name, {}) for name, fields in defaults.items()}


class Server(Client):
    """A node, by default `tributary dev` on free ports. It can be stopped and started again on the same data.

    `with Server(folder) as server` does not start the process, but kills it at the end of the block.
    Each start writes `config`, a dictionary or a YAML text, to a file, and adds `environment` to the process's.
    """

    # Whether each edge runs with the group id `FIRST_EDGE_GROUP` plus its offset, which firewall rules can match.
    edges_have_own_groups = False

    def __init__(self, directory, *flags, config=None, offset=None, binary=None, role="dev"):
        super().__init__(ports.free_offset() if offset is None else offset)
        self.owns_offset = offset is None
        self.directory, self.flags, self.config, self.role = Path(directory), flags, config, role
        self.binary, self.environment = binary or default_binary(), {}
        self.data, self.log = self.directory / "data", self.directory / "server.log"
        self.process, self.is_ready, self.printed = None, False, []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        if self.owns_offset:
            ports.release(self.offset)

    def start(self, seconds=DEADLINE_SECONDS):
        """Starts the process and waits until it is ready. Returns the seconds that this took."""
        self.spawn()
        return self.await_ready(seconds)

    def command(self):
        config = () if self.config is None else ("--config", write_file(self.directory, "config.yaml", self.config))
        words = self.binary, self.role, "--data", self.data, "--port-offset", self.offset, *config, *self.flags
        return [str(word) for word in words]

    def spawn(self):
        """Starts the process without waiting for it."""
        command, log = self.command(), processes.open_log(self.log)
        log.write(f"--- {' '.join(command)}\n".encode())
        self.began, self.is_ready, self.printed, self._heard = time.monotonic(), False, [], threading.Event()
        group = FIRST_EDGE_GROUP + self.offset if self.role == "edge" and self.edges_have_own_groups else None
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": log}
        self.process = subprocess.Popen(command, **streams, env=os.environ | self.environment, group=group)
        self._reader = threading.Thread(target=self._read, args=(self.process, log), daemon=True)
        self._reader.start()

    def _read(self, process, log):
        with log, process.stdout:
            for line in process.stdout:
                log.write(line)
                self.printed.append(line.decode())
                if line.lower().startswith(b"tributary"):
                    self.is_ready = True
                    self._heard.set()
        self._heard.set()

    def await_ready(self, seconds=DEADLINE_SECONDS):
        """Waits for the banner, which a node prints when all its ports answer. Returns the seconds since the start."""
        assert self._heard.wait(seconds), f"the node printed no banner within {seconds} s: see {self.log}"
        assert self.is_ready, f"the node ended with {self.wait()}: {self.log.read_text()[-1000:]}"
        return time.monotonic() - self.began

    def stop(self, how=signal.SIGTERM):
        """Sends a signal, waits for the process to end, and returns its exit code."""
        self.process.send_signal(how)
        return self.wait()

    def kill(self):
        if self.process:
            self.stop(signal.SIGKILL)

    def wait(self):
        """Waits for the process to end, and returns its exit code."""
        code = self.process.wait(DEADLINE_SECONDS)
        self._reader.join()
        return code

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def cpu_seconds(self):
        return processes.cpu_seconds(self.process.pid)

    def memory_mib(self, field):
        return processes.memory_mib(self.process.pid, field)

    def ctl(self, *arguments):
        """Runs `tributary ctl` against this node, and returns its JSON output."""
        return json.loads(self.run_ctl(*arguments, "-o", "json").stdout)

    def ctl_text(self, *arguments):
        return self.run_ctl(*arguments).stdout

    def ctl_refusal(self, *arguments):
        """Runs a `ctl` command that must fail, and returns all that it printed."""
        done = self.run_ctl(*arguments, fails=True)
        return done.stdout + done.stderr

    def run_ctl(self, *arguments, **options):
        """Runs `ctl` in the node's folder, with the options of `processes.run`."""
        node = {"TRIBUTARY_ADDRESS": f"localhost:{self.port(ports.ADMIN)}", "TRIBUTARY_DATA": str(self.data)}
        options = {"successes": ctl_successes(arguments)} | options
        return processes.run([self.binary, "ctl", *arguments], cwd=self.directory, env=os.environ | node, **options)
