"""The CPU time of three cores, with the same label sets at few edges and at many.

Each edge is a real process with the defaults, and gets a span for each of its label sets in every window.
"""

import random
import statistics
import struct
import time

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster

WINDOW = 10
OPERATIONS = 100  # of each service
MAX_CPU_RATIO = 3
WARM_UP_WINDOWS = 3
# Exemplars and the rules of SLOs repeat every minute.
ROUND_WINDOWS = 6
EDGES_AT_ONCE = 10
# The times in a prepared request, which are replaced before it is sent.
START_NS = 0x1122334455667788
END_NS = 0x1122334555667789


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
        start_edges(cluster, edges)
        bodies = [prepared_request(range(edge, options.services, edges)) for edge in range(edges)]
        send(cluster.edges, bodies, WARM_UP_WINDOWS)
        rounds = []
        for _ in range(options.rounds):
            before = used(cluster)
            late_seconds = send(cluster.edges, bodies, ROUND_WINDOWS)
            assert late_seconds < WINDOW / 2, f"this machine is too slow for {edges} edges"
            rounds.append([after - earlier for after, earlier in zip(used(cluster), before)])
        windows = WARM_UP_WINDOWS + options.rounds * ROUND_WINDOWS
        cluster.cores[0].await_total(f"sum({CALLS})", windows * options.services * OPERATIONS)
    cpu, *requests = map(statistics.median, zip(*rounds))
    of_rounds = ", ".join(f"{seconds:.1f}" for seconds, *_ in rounds)
    print_row(edges, cpu, of_rounds, *(count / (ROUND_WINDOWS * WINDOW) for count in requests))
    return cpu


def start_edges(cluster, count):
    """All edges have the same region, so that their number does not change the label sets."""
    for number in range(count):
        cluster.add_edge(f"edge-{number}").token_flags = "--region", "eu"
    for first in range(0, count, EDGES_AT_ONCE):
        cluster.start(*cluster.edges[first : first + EDGES_AT_ONCE])


def prepared_request(services):
    return otlp.as_protobuf(
        otlp.Span(f"service-{service}", f"operation-{operation}", END_NS, END_NS - START_NS)
        for service in services
        for operation in range(OPERATIONS)
    )


def send(edges, bodies, windows):
    """Returns the seconds by which it has ended late."""
    began = time.monotonic()
    for window in range(1, windows + 1):
        for edge, body in zip(edges, bodies):
            end_ns = time.time_ns()
            for old, new in (START_NS, end_ns - random.randrange(10**6, 10**8)), (END_NS, end_ns):
                body = body.replace(struct.pack("<Q", old), struct.pack("<Q", new))
            otlp.post_until_acknowledged(edge, body)
        time.sleep(max(0, began + window * WINDOW - time.monotonic()))
    return time.monotonic() - began - windows * WINDOW


def used(cluster):
    """The CPU-seconds of all cores so far, the proposals that they have got from edges, and their appends."""
    by_kind = [core.counters_by("tributary_link_requests_total", "kind") for core in cluster.cores]

    def requests(prefix):
        return sum(count for of_core in by_kind for kind, count in of_core.items() if kind.startswith(prefix))

    return sum(core.cpu_seconds() for core in cluster.cores), requests("Propose"), requests("AppendEntries")
