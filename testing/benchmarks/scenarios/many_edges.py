"""The CPU time of three cores, with the same label sets at few edges and at many.

The edges share the process `light-edges`, and each of their label sets gets a span in every window.
"""

import contextlib
import itertools
import statistics
import tempfile
import time

from testing import builds
from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import processes
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.ports import ADMIN
from testing.harness.waiting import eventually

WINDOW = 10
OPERATIONS = 100  # of each service
MAX_CPU_RATIO = 3
WARM_UP_WINDOWS = 3
# Exemplars and the rules of SLOs repeat every minute.
ROUND_WINDOWS = 6
# An edge flushes a window 7 seconds after its end at the latest, so its data is usually up to 17 seconds old.
MAX_LAG_SECONDS = 25


def add_arguments(parser):
    parser.add_argument("--edges", type=int, nargs=2, default=[10, 200], metavar=("FEW", "MANY"))
    parser.add_argument("--services", type=int, default=1000, help=f"with {OPERATIONS} label sets each")
    parser.add_argument("--rounds", type=int, default=3, help="of one minute each")


def main(options, directory, _running):
    print_head("edges", "CPU-seconds of the cores a minute", "of each round", "proposals a second", "appends a second")
    few, many = (measure(options, directory / str(edges), edges) for edges in options.edges)
    verdicts = Verdicts()
    requirement = f"the CPU time with {options.edges[1]} edges, divided by that with {options.edges[0]}"
    verdicts.add(requirement, f"{many / few:.2f}", f"at most {MAX_CPU_RATIO}", many <= MAX_CPU_RATIO * few)
    return 0 if verdicts.print() else 1


def measure(options, directory, edges):
    """Returns the median of the CPU-seconds of a round."""
    with Cluster(directory, "abc", patience=600) as cluster:
        cluster.start()
        cluster.settle()
        windows = WARM_UP_WINDOWS + options.rounds * ROUND_WINDOWS
        readings = []
        with light_edges(cluster, edges, options.services, windows) as await_window:
            for window in range(WARM_UP_WINDOWS, windows + 1, ROUND_WINDOWS):
                await_window(window)
                readings.append(used(cluster))
                # Cores that fall behind would seem to need less.
                assert lag_seconds(cluster) < MAX_LAG_SECONDS, f"the cores do not keep up with {edges} edges"
            cluster.cores[0].await_total(f"sum({CALLS})", windows * options.services * OPERATIONS)
    rounds = [[after - before for before, after in zip(*pair)] for pair in itertools.pairwise(readings)]
    cpu, *requests = map(statistics.median, zip(*rounds))
    of_rounds = ", ".join(f"{seconds:.1f}" for seconds, *_ in rounds)
    print_row(edges, cpu, of_rounds, *(count / (ROUND_WINDOWS * WINDOW) for count in requests))
    return cpu


@contextlib.contextmanager
def light_edges(cluster, count, services, windows):
    """Yields a function that waits until the spans of a window have been sent."""
    core = cluster.cores[0]
    # All edges have the same region, so that their number does not change the label sets.
    tokens = [core.ctl("edge", "token", "--name", f"edge-{edge}", "--region", "eu")["token"] for edge in range(count)]
    command = [builds.provide("light-edges"), f"--join=localhost:{core.port(ADMIN)}", f"--windows={windows}"]
    command += f"--services={services}", f"--operations={OPERATIONS}", *tokens
    log = cluster.directory / "edges.log"

    def await_window(window):
        eventually(lambda: process.poll() is not None or str(window) in log.read_text().splitlines(), cluster.patience)
        assert process.poll() is None, log.read_text()

    # Real edges do not share a disk with the cores, so the journals are in memory.
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as folders,
        processes.background([*command, f"--dir={folders}"], log) as process,
    ):
        yield await_window


def lag_seconds(cluster):
    return time.time() - min(edge["complete_to_ms"] or 0 for edge in cluster.cores[0].ctl("edge", "list")) / 1000


def used(cluster):
    """The CPU-seconds of all cores so far, the proposals that they have got from edges, and their appends."""
    by_kind = [core.counters_by("tributary_link_requests_total", "kind") for core in cluster.cores]

    def requests(prefix):
        return sum(count for of_core in by_kind for kind, count in of_core.items() if kind.startswith(prefix))

    return sum(core.cpu_seconds() for core in cluster.cores), requests("Propose"), requests("AppendEntries")
