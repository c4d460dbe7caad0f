"""What the parts of the soak test share: the cluster with its surroundings, the clock, and the faults so far."""

import contextlib
import os
import shutil
import threading

from testing.benchmarks.scenarios.company.core import SHARDS, WINDOW
from testing.benchmarks.scenarios.company.data_set import REGIONS, announce, floor_to
from testing.benchmarks.scenarios.soak.report import time_of_day
from testing.harness import impairments, write_file
from testing.harness.alerts import AlertRecorder, seconds_of
from testing.harness.buckets import Azurite
from testing.harness.clock import ShiftedClock
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import POLICIES
from testing.harness.peers.exporters import Exporters
from testing.harness.server import Server, tributary
from testing.harness.sink import Sink
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually

PATIENCE_SECONDS = 10 * MINUTE
# With more memory, the caches would still be filling in the second half hour.
CORE_CONFIG = {"memory": "2GiB", "store": {"shards": SHARDS}}
# Traces stay whole only if a fault and the recovery from it end within the wait.
SAMPLING = {"policies": POLICIES, "wait": "30m"}


class Run(contextlib.ExitStack):
    """All times are those of `clock`. The load lasts from `start` to `end`."""

    def __init__(self, options, directory, history, report):
        super().__init__()
        self.options = options
        self.directory = directory
        self.history = history
        self.report = report
        self.check = report.check
        self.clock = ShiftedClock(history.end)
        self.faults = []
        self.threads = []
        self.is_closed = threading.Event()

    def __exit__(self, *details):
        self.is_closed.set()
        return super().__exit__(*details)

    def start_cluster(self):
        announce("Starting the cluster")
        os.environ.update(self.clock.environment)
        self.bucket = self.enter_context(Azurite(self.directory))
        self.sink = self.enter_context(Sink())
        self.notifications = self.enter_context(AlertRecorder())
        config = CORE_CONFIG | {"backup": self.bucket.config}
        config["rules"] = {"alertmanagers": [{"url": self.notifications.url}]}
        self.cluster = cluster = self.enter_context(Cluster(self.directory, "abc", patience=PATIENCE_SECONDS, **config))
        self.exporters = self.enter_context(Exporters(self.directory))
        destination = {"endpoint": self.sink.url, "protocol": "http", "sampled": True}
        for region in REGIONS:
            cluster.add_edge(region).config["destinations"] = {"traces": destination}
        self.nodes = [*cluster.cores, *cluster.edges]
        first = cluster.cores[0]
        # This library takes the place of libfaketime.
        impairments.prepare(*cluster.cores, seconds_ahead=self.clock.offset)
        shutil.move(self.history.data, first.data)
        first.flags = "--init", "--name", first.name, *first.token_flags
        cluster.start()
        first.flags = ()
        cluster.settle()
        first.ctl("clock", "confirm")  # Kept data would otherwise expire as of the run that has left it.
        first.ctl("backup", "create")
        cluster.apply_tenant("default", tail_sampling=SAMPLING)
        cluster.await_tenant_registry()

    def begin(self):
        self.start = floor_to(self.clock.now(), WINDOW) + WINDOW
        self.end = floor_to(self.start + self.options.minutes * MINUTE, WINDOW)
        announce(f"The load lasts from {time_of_day(self.start)} to {time_of_day(self.end)} on the cluster's clock")

    def ticks(self, seconds):
        """Yields times at this interval from `start` to `end`, each when it has come. It skips none."""
        for second in range(self.start, self.end, seconds):
            if self.is_closed.wait(self.clock.seconds_until(second)):
                return
            yield second

    def in_background(self, requirement, work, *arguments):
        def checked():
            with self.check(requirement):
                work(*arguments)

        self.threads.append(threading.Thread(target=checked, daemon=True))
        self.threads[-1].start()

    def faults_between(self, start, end):
        return [fault for fault in self.faults if fault.start <= end and start <= fault.recovered]

    def is_faulty(self, node, since):
        return any(fault.node is node for fault in self.faults_between(since, self.clock.now()))

    def healthy_cores(self):
        return [core for core in self.cluster.running() if not self.is_faulty(core, self.clock.now())]

    def evaluator(self):
        name = eventually(lambda: self.healthy_cores()[0].ctl("status")["evaluator"])
        return next(core for core in self.cluster.cores if core.name == name.removeprefix("core/"))

    def restart_crashed_nodes(self):
        for node in self.nodes:
            with self.check("no node ends by itself", f"{node.name} before {time_of_day(self.clock.now())}"):
                if (code := node.process.poll()) is not None:
                    self.cluster.start(node)
                    raise AssertionError(f"its exit code was {code}")

    def finish(self):
        self.is_closed.wait(self.clock.seconds_until(self.end))
        self.restart_crashed_nodes()
        for thread in self.threads:
            thread.join()

    def await_delivery(self):
        now_ms = 1000 * self.clock.now()

        def is_complete():
            edges = self.healthy_cores()[0].ctl("edge", "list")
            return all((edge["complete_to_ms"] or 0) > now_ms for edge in edges if edge["region"])

        with self.check("the edges deliver everything, and no loss is recorded"):
            eventually(is_complete, PATIENCE_SECONDS, every=2)
            losses = self.healthy_cores()[0].ctl("loss", "list")
            assert not losses, losses
        self.delivered = self.clock.now()

    def check_backup(self):
        """No upload is requested, so that the restore has to use what the cores have uploaded by themselves."""
        core = self.cluster.cores[0]

        def covers_the_run():
            periods = core.ctl("backup", "list")["periods"]
            assert seconds_of(periods[-1]["from"]) <= self.start, periods
            return seconds_of(periods[-1]["to"]) > self.delivered

        with self.check("the backup covers every moment of the run"):
            eventually(covers_the_run, every=2)
        with self.check("the backup is verified"):
            status = core.ctl("backup", "verify")
            assert status["verified_ms"] > 1000 * self.end, status

    def stop_cluster(self):
        for node in reversed(self.nodes):
            node.kill()
            with self.check("no node panics", node.name):
                panics = [line for line in node.log.read_text().splitlines() if "panicked" in line]
                assert not panics, panics

    def restored_copy(self):
        announce("Restoring the backup")
        copy = self.enter_context(Server(self.directory / "restored", config=CORE_CONFIG))
        copy.name = "the restored backup"
        config = write_file(copy.directory, "restore.yaml", {"backup": self.bucket.config})
        tributary("restore", self.bucket.url, "--data", copy.data, "--config", config, timeout=PATIENCE_SECONDS)
        copy.start(PATIENCE_SECONDS)
        return copy
