"""The load generator, its expected totals, and the output of the benchmarks."""

import collections
import json
import os
import platform
import re
import time
from pathlib import Path

from testing import builds
from testing.harness import ROOT, oracle, otlp, processes
from testing.harness.client import CALLS, LATENCY, by_label
from testing.harness.ports import OTLP_GRPC, OTLP_HTTP

MIB = 1 << 20
REMOTE_WRITE_HEADERS = {"Content-Type": otlp.PROTOBUF, "Content-Encoding": "snappy"}


def generator():
    return builds.provide("generator")


def load(client, seconds, *flags, fails=False):
    """Sends spans with `tributary-bench load`, and returns its report."""
    address = f"127.0.0.1:{client.port(OTLP_HTTP if 'http' in flags else OTLP_GRPC)}"
    command = [generator(), "load", "--to", address, "--seconds", str(seconds), *flags]
    return json.loads(processes.run(command, fails, timeout=None).stdout)


def read_requests(process):
    """Yields the remote write requests that the generator writes to its standard output."""
    while length := int.from_bytes(process.stdout.read(4), "big"):
        yield process.stdout.read(length)


def disk_mib(folder):
    # A file may be removed while `du` runs.
    return int(processes.run(["du", "-sk", folder], fails=None).stdout.split()[0]) / 1024


def written_mib(core):
    """What the shards have written to their tables since the start of the process."""
    return core.counters("^tributary_store_written_bytes_total") / MIB


def ack_buckets(edge):
    """The histogram of the times until a shard has stored a batch of this edge."""
    return edge.counters_by("tributary_edge_ack_duration_seconds_bucket", "le")


def ack_ms(edge, before, quantile):
    """An upper bound of a quantile of those times, since an earlier result of `ack_buckets`."""
    added = {float(bound): count - before[bound] for bound, count in ack_buckets(edge).items()}
    return 1000 * min(bound for bound, count in added.items() if count >= quantile * max(added.values()))


def expected_totals(tallies):
    """The spans of the generator's tallies, by service and by the upper bound of each bucket."""
    totals = collections.Counter()
    for tally in tallies:
        totals.update(tally["services"] | oracle.cumulative(tally["buckets"]))
    return totals


def stored_totals(client, at=None):
    """The same as `expected_totals`, from a query API."""
    services = by_label(client.query(f"sum by (service_name) ({CALLS})", at), "service_name")
    buckets = by_label(client.query(f"sum by (le) ({LATENCY})", at), "le")
    return collections.Counter(services | {float(bound): count for bound, count in buckets.items()})


def print_header(arguments):
    commit = processes.run(["git", "describe", "--always", "--dirty"], cwd=ROOT, fails=None).stdout.strip()
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
    print(f"## {arguments}\n\n{time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}, commit {commit or 'unknown'}.")
    print(f"{os.cpu_count()} × {model[1] if model else platform.machine()}, Linux {platform.release()}.")
    print(f"The load average before the run was {os.getloadavg()[0]:.1f}.", flush=True)


def print_head(*columns):
    print()
    print_row(*columns)
    print("|---" * len(columns) + "|")


def print_row(*cells):
    """Floats get three significant digits, or all digits before the point."""

    def text(cell):
        return (f"{cell:,.0f}" if cell >= 100 else f"{cell:.3g}") if isinstance(cell, float) else str(cell)

    print("|", " | ".join(map(text, cells)), "|", flush=True)


def print_comparison(what, ours, theirs=None):
    """A row with Tributary's figure, and if there is a peer, its figure and the ratio of both."""
    print_row(what, ours, *([] if theirs is None else [theirs, theirs / ours if ours else ""]))


def print_comparison_head(what, peer):
    print_head(what, "Tributary", *([peer, f"{peer} ÷ Tributary"] if peer else []))
