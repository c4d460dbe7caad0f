"""Tributary with a data set: one core with the defaults, whose built-in edge gets the traffic."""

import collections
import contextlib
import json
import os
import shutil
import time
from pathlib import Path

from testing import builds
from testing.benchmarks.company.data_set import announce, floor_to
from testing.harness import processes, write_file
from testing.harness.ports import OTLP_HTTP
from testing.harness.server import Server, tributary
from testing.harness.traffic import HOUR
from testing.harness.waiting import eventually

SHARDS = 64  # as in a cluster; `tributary dev` would have 16
WINDOW = 10
# The service map finds the names of addresses in the exemplars of this period.
EXEMPLAR_SECONDS = 2 * HOUR
PATIENCE_SECONDS = 3600


class Core(Server):
    """The process is always killed, since a clean stop would write its head to tables."""

    def __init__(self, data_set, scratch):
        folder = data_set.folder() / f"tributary-format-{data_format(scratch)}"
        super().__init__(folder, config={"store": {"shards": SHARDS}})
        self.data_set, self.threads = data_set, len(os.sched_getaffinity(0))
        # The first second that has not been sent. The file is missing while deltas are being written.
        self.progress, self.history = folder / "progress", folder / "history.json"

    def load_history(self, fresh):
        """Writes the deltas that are missing before the part that arrives as spans."""
        if fresh or not self.progress.exists() or self.data_set.is_outgrown(self.facts()["origin"]):
            shutil.rmtree(self.directory, ignore_errors=True)
            origin = self.data_set.new_origin()
            write_file(self.directory, self.history.name, {"origin": origin})
            self.progress.write_text(str(origin))
        now = floor_to(time.time(), WINDOW)
        start, end = self.sent_until(), now - self.data_set.otlp_seconds
        if start < end:
            announce(f"Writing {(end - start) / HOUR:.1f} hours of deltas into {self.data}")
            flags = f"--from={start}", f"--until={end}", f"--exemplars-from={now - EXEMPLAR_SECONDS}"
            command = [builds.provide("company-history"), f"--dir={self.directory}", f"--shards={SHARDS}", *flags]
            self.progress.unlink()
            written = processes.run([*command, *self.data_set.flags()], timeout=None)
            write_file(self.directory, self.history.name, self.facts() | {"batch_bytes": json.loads(written.stdout)})
            self.progress.write_text(str(end))

    def facts(self):
        """The first second of the history as `origin`, and the bytes of one window's batches."""
        return json.loads(self.history.read_text())

    def sent_until(self):
        return int(self.progress.read_text())

    @contextlib.contextmanager
    def traffic(self, speed):
        """Starts the core, and sends the missing spans. Those of the present follow until the block ends."""
        self.restart()
        flags = f"--to=127.0.0.1:{self.port(OTLP_HTTP)}", f"--progress={self.progress}", f"--speed={speed}"
        announce(f"Sending {time.time() - self.sent_until():.0f} seconds of spans; the log is {self.log}")
        with processes.background(self.data_set.command("spans", *flags), self.directory / "sender.log") as self.sender:
            self.await_steady_state()
            yield self

    def restart(self):
        self.kill()
        self.log.unlink(missing_ok=True)
        self.started_at = time.time()
        self.start(PATIENCE_SECONDS)

    def use_threads(self, threads):
        """Restarts the core if it has another number of query threads. Returns False if it cannot have these."""
        if threads != self.threads:
            config = self.config | {"query": {"threads": threads}}
            if tributary("check", write_file(self.directory, "threads.yaml", config), fails=None).returncode:
                return False
            self.config, self.threads = config, threads
            self.restart()
            self.await_steady_state()
        return True

    def await_steady_state(self):
        """Waits until the spans have reached the present, and the store has nothing left to compact."""

        def has_caught_up():
            if self.sender.poll() is not None or not self.is_running():
                raise RuntimeError(f"the core or the sender has ended: see the logs in {self.directory}")
            return self.sent_until() >= time.time() - 2

        def work():
            of_rocksdb = sum(cpu for name, cpu in self.cpu_by_thread().items() if name.startswith("rocksdb"))
            return self.counters("^tributary_store_(compactions|checkpoints)_total"), of_rocksdb

        def is_quiet():
            steps, cpu = work()
            time.sleep(WINDOW + 5)  # The edge flushes once in this time.
            later_steps, later_cpu = work()
            return later_steps == steps and later_cpu - cpu < 0.5 and has_caught_up()

        eventually(has_caught_up, PATIENCE_SECONDS)
        announce("Waiting until compaction has ended")
        eventually(is_quiet, PATIENCE_SECONDS)

    def complete_until(self):
        """The end of the latest window that has all its spans, and that the edge has had time to flush."""
        return floor_to(self.sent_until() - WINDOW, WINDOW)

    def cpu_by_thread(self):
        """The CPU seconds of the threads that are running, by their names."""
        seconds = collections.Counter()
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(OSError):  # The thread may have ended.
                name = (task / "comm").read_text().strip()
                seconds[name] += processes.cpu_seconds(f"{self.process.pid}/task/{task.name}")
        return seconds


def data_format(scratch):
    """The version of the data folder that the binary writes."""
    with Server(scratch / "format", config={"store": {"shards": 1}}) as server:
        server.start()
        return (server.data / "FORMAT").read_text().strip()
