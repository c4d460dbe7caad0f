"""Tributary with a data set: one core with the defaults.

Its built-in edge gets the traffic, unless the data set has regions. Then each of those has an edge.
"""

import collections
import contextlib
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

from testing import builds
from testing.benchmarks.scenarios.company.data_set import announce, floor_to, is_outgrown, new_origin
from testing.harness import processes, write_file
from testing.harness.client import Client
from testing.harness.clock import ShiftedClock
from testing.harness.ports import ADMIN, OTLP_HTTP, free_offset
from testing.harness.server import Server, tributary
from testing.harness.traffic import HOUR, MINUTE
from testing.harness.waiting import eventually

SHARDS = 64  # as in a cluster; `tributary dev` would have 16
WINDOW = 10
# The service map finds the names of addresses in the exemplars of this period.
EXEMPLAR_SECONDS = 2 * HOUR
# A gap in the history up to this length is sent as spans.
MAX_GAP_SECONDS = 5 * MINUTE
PATIENCE_SECONDS = 3600
# Steady traffic of this rate causes about one checkpoint or merge between two looks at the store.
SPANS_PER_SECOND_AND_STEP = 400
# The part `detection` reads from the log when the search for incidents has run.
LOG_FILTER = "info,openraft=off,h2=off,tributary_rules::evaluator::incidents=debug"


class Core(Server):
    """The process is always killed, since a clean stop would write its head to tables."""

    def __init__(self, data_set, folder, binary=None):
        # Only the part `detection` starts this Alertmanager.
        self.alertmanager = Client(free_offset())
        config = {"store": {"shards": SHARDS}, "rules": {"alertmanagers": [{"url": self.alertmanager.url()}]}}
        if data_set.goals.memory_mib:
            config["memory"] = f"{data_set.goals.memory_mib}MiB"
        super().__init__(folder, config=config, binary=binary, role="core" if data_set.regions else "dev")
        self.data_set, self.threads = data_set, len(os.sched_getaffinity(0))
        self.environment = {"RUST_LOG": LOG_FILTER}
        self.edges = [Server(folder / region, binary=binary, role="edge") for region in data_set.regions]
        # The first second that has not been sent. The file is missing while deltas are being written.
        self.progress, self.history = folder / "progress", folder / "history.json"
        self.clock_offset = 0  # by which the clock of all its processes differs from the real one

    def __exit__(self, *_):
        for edge in self.edges:
            edge.__exit__()
        super().__exit__()

    def now(self):
        return time.time() + self.clock_offset

    def set_clock(self, second):
        """Sets the clock of the processes that start from now on."""
        clock = ShiftedClock(second)
        self.clock_offset = clock.offset
        self.environment |= clock.environment

    def load_history(self, fresh):
        """Writes the deltas that are missing before the part that arrives as spans."""
        data_set, began = self.data_set, time.monotonic()
        is_kept = not fresh and self.progress.exists()
        is_kept = is_kept and not is_outgrown(self.facts()["origin"], data_set.seconds, self.now())
        if not is_kept:
            shutil.rmtree(self.directory, ignore_errors=True)
            origin = new_origin(data_set.seconds, self.now(), HOUR if data_set.detailed_seconds else MINUTE)
            write_file(self.directory, self.history.name, {"origin": origin})
            self.progress.write_text(str(origin))
        written = 0
        # Writing a long history takes so long that a new gap opens.
        while self.sent_until() + MAX_GAP_SECONDS < self.now() - data_set.otlp_seconds:
            written += self.write_deltas(floor_to(self.now(), WINDOW))
        if not is_kept:
            self.add_facts(load_seconds=time.monotonic() - began, written_bytes=written)

    def write_deltas(self, now):
        """Returns the bytes that the shards have written."""
        start, end = self.sent_until(), now - self.data_set.otlp_seconds
        announce(f"Writing {(end - start) / HOUR:.1f} hours of deltas into {self.data}")
        flags = [f"--from={start}", f"--until={end}", f"--exemplars-from={now - EXEMPLAR_SECONDS}"]
        if self.data_set.detailed_seconds:
            flags.append(f"--windows-from={now - self.data_set.detailed_seconds}")
        command = [builds.provide("company-history"), f"--dir={self.directory}", f"--shards={SHARDS}", *flags]
        self.progress.unlink()
        options = {"env": os.environ | self.environment, "stdout": subprocess.PIPE, "check": True}
        report = json.loads(subprocess.run([*command, *self.data_set.flags()], **options).stdout)
        written = report.pop("written_bytes", 0)
        self.add_facts(batch_bytes=report)
        self.progress.write_text(str(end))
        return written

    def facts(self):
        """The first second of the history as `origin`, the bytes of one window's batches, and what loading took."""
        return json.loads(self.history.read_text())

    def add_facts(self, **facts):
        write_file(self.directory, self.history.name, self.facts() | facts)

    def sent_until(self):
        return int(self.progress.read_text())

    def receivers(self):
        return self.edges or [self]

    def sender_command(self, *flags):
        addresses = (f"--to=127.0.0.1:{receiver.port(OTLP_HTTP)}" for receiver in self.receivers())
        return self.data_set.command("spans", *addresses, f"--progress={self.progress}", *flags)

    @contextlib.contextmanager
    def traffic(self, speed, *sender_flags):
        """Starts the nodes, and sends the missing spans. Those of the present follow until the block ends."""
        self.restart()
        self.ctl("clock", "confirm")  # Kept data would otherwise expire as of the run that has left it.
        self.start_edges()
        announce(f"Sending {self.now() - self.sent_until():.0f} seconds of spans; the log is {self.log}")
        command, log = self.sender_command(f"--speed={speed}", *sender_flags), self.directory / "sender.log"
        with processes.background(command, log, env=os.environ | self.environment) as self.sender:
            self.await_steady_state()
            yield self

    def start_edges(self):
        for region, edge in zip(self.data_set.regions, self.edges):
            edge.flags, edge.environment = ("--join", f"localhost:{self.port(ADMIN)}"), self.environment
            if not edge.data.exists():
                token = self.ctl("edge", "token", "--name", region, "--region", region)["token"]
                edge.flags += "--token-file", write_file(edge.directory, "token", token)
            edge.start(PATIENCE_SECONDS)

    def restart(self):
        self.kill()
        self.log.unlink(missing_ok=True)
        is_new = self.role == "core" and not (self.data / "IDENTITY").exists()
        self.flags = ("--init", "--name", "core", "--zone", "a") if is_new else ()
        self.started_at = self.now()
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
            if self.sender.poll() is not None or not all(node.is_running() for node in (self, *self.edges)):
                raise RuntimeError(f"a node or the sender has ended: see the logs in {self.directory}")
            return self.sent_until() >= self.now() - 2

        eventually(has_caught_up, PATIENCE_SECONDS)
        self.await_compaction(usual_steps=self.data_set.spans_per_second // SPANS_PER_SECOND_AND_STEP)
        eventually(has_caught_up, PATIENCE_SECONDS)

    def await_compaction(self, usual_steps=0):
        def work():
            of_rocksdb = sum(cpu for name, cpu in self.cpu_by_thread().items() if name.startswith("rocksdb"))
            return self.counters("^tributary_store_(compactions|checkpoints)_total"), of_rocksdb

        def is_quiet():
            steps, cpu = work()
            time.sleep(WINDOW + 5)  # The edge flushes once in this time.
            later_steps, later_cpu = work()
            return later_steps - steps <= usual_steps and later_cpu - cpu < 0.5

        announce("Waiting until compaction has ended")
        eventually(is_quiet, PATIENCE_SECONDS)

    def await_examination(self):
        """Waits for the end of the minutes in which a core examines newly loaded history without a pause."""

        def is_steady():
            searched = "^tributary_incident_search_seconds_total"
            examination, before = self.api("incidents")["data"]["examination"], self.counters(searched)
            time.sleep(2 * WINDOW)
            is_checked = (examination["checkedAt"] or 0) / 1000 > self.started_at
            has_urgent_work = any(end_ms / 1000 > self.now() - HOUR for _, end_ms in examination["pending"])
            return is_checked and not has_urgent_work and self.counters(searched) - before < WINDOW / 2

        announce("Waiting until the last hours have been examined for incidents")
        eventually(is_steady, PATIENCE_SECONDS)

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


def kept_folder(data_set, scratch):
    """The folder that keeps a data set in the format that the binary writes."""
    with Server(scratch / "format", config={"store": {"shards": 1}}) as server:
        server.start()
        server.stop()  # A new core raises the format while it starts.
        return data_set.folder() / f"tributary-format-{(server.data / 'FORMAT').read_text().strip()}"
