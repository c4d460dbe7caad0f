"""Slowness is relative: while all cores are overloaded alike, none gives up its work."""

import contextlib
import itertools
import os
import time
from functools import partial

import pytest

from testing.harness import impairments, processes, traffic
from testing.harness.client import LATENCY
from testing.harness.cluster import Cluster
from testing.harness.probe import Probe
from testing.harness.traffic import MINUTE

OVERLOAD_SECONDS = 10 * MINUTE
HOGS_PER_CPU = 4
SENDERS_PER_CORE = 2
READERS_PER_CORE = 4
# A core with such a disk would be slow if the others were not.
SECONDS_PER_SYNC = 1
SERVICES = 20
TEMPLATES = [traffic.template(f"operation-{number}", (1 + number) * 10**6, False) for number in range(500)]
SPANS_PER_TEMPLATE = 100
QUERY = f"histogram_quantile(0.99, sum by (le, service_name) (rate({LATENCY}[1m])))"


@pytest.mark.long(minutes=12)
@pytest.mark.timeout(3 * OVERLOAD_SECONDS)
def test_overload(tmp_path, shards):
    with Cluster(tmp_path, "abc", memory="25%", store={"shards": shards}) as cluster:
        cores = cluster.cores
        impairments.prepare(*cores)
        cluster.start()
        cluster.settle()
        numbers = itertools.count()
        verdicts = []

        def send(sender):
            # The edge would take a request that equals an earlier one for a retry.
            number = next(numbers)
            resource = traffic.resource(f"service-{number % SERVICES}", [("number", str(number))])
            counts = dict.fromkeys(range(len(TEMPLATES)), SPANS_PER_TEMPLATE)
            sender.add(resource, TEMPLATES, counts, int(time.time()))

        def read(core):
            now = int(time.time())
            core.query_range(QUERY, now - OVERLOAD_SECONDS, now, 10)

        def watch(core):
            lines = core.self_metrics().splitlines()
            verdicts.extend(line for line in lines if line.startswith("tributary_core_slow{"))

        senders = [traffic.Sender(core) for core in cores * SENDERS_PER_CORE]
        writes = [Probe(partial(send, sender), every=0.01) for sender in senders]
        queries = [Probe(partial(read, core), every=0.01) for core in cores * READERS_PER_CORE]
        watchers = [Probe(partial(watch, core), every=5) for core in cores]
        try:
            overload_machine(cores, tmp_path)
        finally:
            for probe in (*writes, *queries, *watchers):
                probe.over.set()
            for probe in (*writes, *queries, *watchers):
                probe.stop()

        print(f"{sum(sender.sent for sender in senders):,} spans were sent to {shards} shards.")
        for core, probe in zip(cores, queries):
            print(f"The queries of one client of {core.name}: {probe}")
        assert [core.name for core in cores if "gives up its leaderships" in core.log.read_text()] == []
        assert verdicts and {line for line in verdicts if float(line.partition("} ")[2].split()[0])} == set()
        assert all(probe.successes for probe in (*writes, *queries, *watchers))
        assert all(core.is_running() for core in cores)


def overload_machine(cores, directory):
    """Keeps all processors busy. In the second half of the time, the disks of all cores are slow too."""
    # With `timeout`, a hog ends even if this process is killed.
    hog = ["timeout", str(OVERLOAD_SECONDS), "sha256sum", "/dev/zero"]
    with contextlib.ExitStack() as overload:
        for _ in range(HOGS_PER_CPU * len(os.sched_getaffinity(0))):
            overload.enter_context(processes.background(hog, directory / "hogs.log"))
        time.sleep(OVERLOAD_SECONDS / 2)
        for core in cores:
            overload.enter_context(impairments.slow_disk(core, SECONDS_PER_SYNC))
        time.sleep(OVERLOAD_SECONDS / 2)
