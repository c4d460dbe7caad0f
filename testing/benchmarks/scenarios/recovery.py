"""The time and the bytes of each recovery, with seven days of the data set `month` on three cores.

One core is stopped while an hour of traffic arrives, and catches up. Then a fourth core joins, and then all are lost
and restored from MinIO. The traffic goes on meanwhile.
"""

import contextlib
import shutil
import time
from dataclasses import replace

from testing.benchmarks.common import MIB, disk_mib, print_head, print_row
from testing.benchmarks.scenarios.company.core import PATIENCE_SECONDS, WINDOW, Core, kept_folder
from testing.benchmarks.scenarios.company.data_set import DATA_SETS, announce, floor_to
from testing.benchmarks.scenarios.company.sizes import GENERATED
from testing.benchmarks.verdicts import Verdicts
from testing.harness import processes
from testing.harness.buckets import Minio
from testing.harness.client import CALLS, total
from testing.harness.cluster import Cluster
from testing.harness.ports import OTLP_HTTP
from testing.harness.traffic import DAY, HOUR
from testing.harness.waiting import eventually

# What catching up may transfer, as a multiple of the batches that the edges have sent meanwhile.
MAX_CATCH_UP_RATIO = 3


def add_arguments(parser):
    parser.add_argument("--data-set", choices=["month", "tiny-month"], default="month")
    parser.add_argument("--speed", type=int, default=20, help="seconds of the missed hour that are sent in one second")


def main(options, directory, running):
    data_set = replace(DATA_SETS[options.data_set], seconds=7 * DAY)
    bucket = running.enter_context(Minio(directory))
    config = {"backup": bucket.config, "memory": f"{data_set.goals.memory_mib}MiB"}
    cluster = running.enter_context(Cluster(directory, "abcd", patience=PATIENCE_SECONDS, **config))
    drill = Drill(data_set, cluster, bucket)
    print_head("step", "seconds", "MiB transferred")
    drill.begin()
    missed = drill.miss_an_hour(options.speed)
    with processes.background(drill.sender("--speed=1"), directory / "sender.log") as sender:
        drill.catch_up(missed)
        drill.join("a fourth core joins", cluster.cores[3])
        drill.restore()
        assert sender.poll() is None, "the traffic has stopped: see sender.log"
    drill.check_totals()
    return 0 if drill.verdicts.print() else 1


class Drill:
    def __init__(self, data_set, cluster, bucket):
        self.data_set = data_set
        self.cluster = cluster
        self.bucket = bucket
        self.verdicts = Verdicts()
        with Core(data_set, kept_folder(data_set, cluster.directory)) as kept:
            kept.clock_offset = -HOUR  # The last hour has to arrive as spans.
            kept.load_history(fresh=False)
        shutil.copytree(kept.data, cluster.cores[0].data)
        self.origin = kept.facts()["origin"]
        self.progress = cluster.directory / "progress"
        shutil.copy(kept.progress, self.progress)

    def begin(self):
        first = self.cluster.cores[0]
        first.flags = "--init", "--name", first.name, *first.token_flags
        self.cluster.start(first)
        with self.step("the first backup", lambda: disk_mib(self.bucket.directory)):
            first.ctl("backup", "create")
        self.join("a second and a third core join", *self.cluster.cores[1:3])
        self.cluster.start(*map(self.cluster.add_edge, self.data_set.regions))

    def join(self, name, *cores):
        with self.step(name, lambda: sum(map(replicated_mib, cores))):
            self.cluster.start(*cores)
            self.cluster.settle()

    def miss_an_hour(self, speed):
        """Returns the MiB of the batches that the third core has missed."""
        self.cluster.cores[2].stop()
        before = self.proposed_mib()
        with self.step("an hour of traffic arrives while a core is stopped", lambda: self.proposed_mib() - before):
            processes.run(self.sender(f"--speed={speed}", f"--until={self.sent_until() + HOUR}"), timeout=None)
            self.await_delivery()
        return self.proposed_mib() - before

    def catch_up(self, missed_mib):
        core = self.cluster.cores[2]
        self.join("that core starts, and catches up", core)
        requirement = "the bytes for catching up"
        ours = replicated_mib(core)
        self.verdicts.add_comparison(requirement, ours, missed_mib, "those missed", MAX_CATCH_UP_RATIO, "MiB")

    def restore(self):
        cluster = self.cluster
        with self.step("all cores are lost, and one restores", lambda: disk_mib(cluster.cores[0].data / "shards")):
            cluster.restore("abc")
        for edge in cluster.edges:
            edge.kill()
        cluster.point_edges_at(cluster.cores[0])
        self.join("two cores join the restored one", *cluster.cores[1:])

    def check_totals(self):
        self.await_delivery()
        end = floor_to(self.sent_until(), WINDOW)
        # No aggregate has the version, so the second query reads label sets.
        for seconds, by in (end - self.origin, "region"), (3 * HOUR, "service_version"):
            expected = seconds * self.data_set.spans_per_second
            for core in self.cluster.cores:
                found = self.spans(core, seconds, end, by)
                requirement = f"the spans of {seconds // HOUR} h by `{by}`, on {core.name}"
                self.verdicts.add(requirement, f"{found:,.15g}", f"{expected:,}", found == expected)
        losses = self.cluster.cores[0].ctl("loss", "list")
        self.verdicts.add("recorded losses", len(losses), 0, not losses)

    def await_delivery(self):
        """Waits until the shards have all that the edges have acknowledged."""
        now_ms = 1000 * time.time()
        core = self.cluster.cores[0]

        def is_complete():
            return all((edge["complete_to_ms"] or 0) > now_ms for edge in core.ctl("edge", "list") if edge["region"])

        eventually(is_complete, PATIENCE_SECONDS, every=2)

    @staticmethod
    def spans(core, seconds, end, by):
        return total(core.query(f"sum by ({by}) (increase({CALLS}{GENERATED}[{seconds}s]))", end))

    def sender(self, *flags):
        addresses = (f"--to=127.0.0.1:{edge.port(OTLP_HTTP)}" for edge in self.cluster.edges)
        return self.data_set.command("spans", *addresses, f"--progress={self.progress}", *flags)

    def sent_until(self):
        return int(self.progress.read_text())

    def proposed_mib(self):
        return sum(received_mib(core, "Propose", "ProposeBundle") for core in self.cluster.running())

    @staticmethod
    @contextlib.contextmanager
    def step(name, transferred_mib):
        announce(f"Step: {name}")
        began = time.monotonic()
        yield
        print_row(name, time.monotonic() - began, transferred_mib())


def received_mib(core, *kinds):
    by_kind = core.counters_by("tributary_link_request_bytes_total", "kind")
    return sum(by_kind.get(kind, 0) for kind in kinds) / MIB


def replicated_mib(core):
    """The log entries and the copies of shards that a core has received since its start."""
    return received_mib(core, "AppendEntries") + core.counters("^tributary_raft_copied_bytes_total") / MIB
