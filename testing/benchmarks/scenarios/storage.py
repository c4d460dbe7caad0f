"""Bytes on disk for the same span metrics, beside VictoriaMetrics and Prometheus."""

import json
import subprocess
import time

from testing import builds
from testing.benchmarks.common import (
    MIB,
    REMOTE_WRITE_HEADERS,
    disk_mib,
    expected_totals,
    generator,
    print_head,
    print_row,
    read_requests,
    stored_totals,
)
from testing.harness import processes
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.waiting import eventually

PEERS = {"victoria-metrics": stores.victoria_metrics, "prometheus": stores.prometheus_3}


def add_arguments(parser):
    parser.add_argument("--groups", type=int, default=600)
    parser.add_argument("--hours", type=int, default=48)
    parser.add_argument("--variant", choices=["usual", "full", "sparse"], default="usual")
    parser.add_argument(
        "--settle", type=float, default=75, help="a peer is idle after this many seconds without change"
    )
    parser.add_argument("--only", nargs="+", choices=["tributary", *PEERS], default=["tributary", *PEERS])


def main(options, directory, _):
    shape = f"--groups={options.groups}", f"--hours={options.hours}", f"--variant={options.variant}", "--seed=1"
    print_head("after a clean stop", "bytes per sample", "bytes per group and window with calls")
    for name in options.only:
        size, load = ours(shape, directory) if name == "tributary" else theirs(name, shape, directory, options.settle)
        print_row(name, size / load["samples"], size / load["filled"])
    print(f"\n{load['samples']:,} samples. {load['filled_share']:.1%} of the windows have calls, on average")
    print(f"{load['calls']:.1f} in {load['used_buckets']:.1f} of 17 buckets.")


def ours(shape, directory):
    """The Rust benchmark reads every value back, and fails if one differs."""
    command = [builds.provide("store-bytes"), *shape, "--json", f"--dir={directory}", "--flush-windows=1"]
    output = processes.run(command, timeout=None).stdout
    report = json.loads(output.splitlines()[-1])
    return report["stopped"]["taken"], report["load"]


def theirs(name, shape, directory, settle_seconds):
    def size():
        return MIB * disk_mib(directory / name / "data")

    def is_idle():
        before = size()
        time.sleep(settle_seconds)
        return size() == before

    with PEERS[name](directory) as peer:
        with subprocess.Popen([generator(), "series", *shape], stdout=subprocess.PIPE) as series:
            for body in read_requests(series):
                reply = peer.request(API, "POST", "/api/v1/write", body, REMOTE_WRITE_HEADERS)
                assert reply.status == 204, reply
            load = json.load(series.stdout)
        if name == "victoria-metrics":
            stores.flush(peer)
        eventually(lambda: stored_totals(peer, load["end_ms"] / 1000) == expected_totals([load["tally"]]))
        eventually(is_idle, 900)
    return size(), load
