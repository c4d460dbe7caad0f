"""The increases of the counters of real SDKs across restarts, in Tributary and in Prometheus 3."""

import collections
import concurrent.futures
import time

import pytest

from testing.harness import ports
from testing.harness.cluster import Cluster
from testing.harness.peers.collector import metrics_collector
from testing.harness.peers.counting import SENT_PER_SECOND, CountingProgram
from testing.harness.peers.stores import prometheus_3
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = [pytest.mark.needs("collector", "prometheus"), pytest.mark.long(minutes=17)]

RUNS, RUN_SECONDS = 3, 300
COUNTERS = '{__name__=~".+_(total|count|sum|bucket)"}'
KNOWN = "sent_total", "orders_total", "work_count"


@pytest.mark.timeout(1800)
def test_increases_are_those_of_prometheus_or_closer_to_the_truth(tmp_path):
    programs = [CountingProgram(language, tmp_path) for language in CountingProgram.LANGUAGES]
    with Cluster(tmp_path, "a", **quick()) as cluster, prometheus_3(tmp_path, "--web.enable-otlp-receiver") as peer:
        edge = cluster.add_edge("eu")
        cluster.start()
        core, start = cluster.cores[0], int(time.time())
        with metrics_collector(tmp_path, [edge.url(port=ports.OTLP_HTTP), peer.url("/api/v1/otlp")]) as fan_out:
            orders = run_with_restarts(programs, fan_out.url(port=ports.OTLP_HTTP))
        end = int(time.time()) + 1
        samples = peer.raw_samples(COUNTERS, start, end)
        eventually(lambda: has_all(core, samples, start, end))

        series = collections.Counter(dict(labels)["job"] for labels in samples)
        names = {dict(labels)["__name__"] for labels in samples}
        assert series.keys() == orders.keys()
        assert names >= {*KNOWN, "system_cpu_time_seconds_total", "jvm_cpu_time_seconds_total"}
        outcomes = collections.Counter()
        for name in names:
            for seconds in (120, 300, end - start):
                ours, theirs = (increases(side, name, seconds, start, end) for side in (core, peer))
                assert ours.keys() == theirs.keys(), (name, seconds)
                for (labels, at), value in ours.items():
                    true = truth(name, orders[dict(labels)["job"]], at - seconds, at)
                    outcomes[compare(value, theirs[labels, at], true, (name, labels, seconds, at))] += 1
        print(f"{len(names)} counters, with these numbers of series: {dict(series)}. Increases: {dict(outcomes)}")

        for job, times in orders.items():
            for name in KNOWN:
                query = f'increase({name}{{job="{job}"}}[{end - start}s])'
                [ours], [theirs] = (side.query(query, end).values() for side in (core, peer))
                true = truth(name, times, start, end)
                print(f"{job} {name}: {ours:,.1f} here, {theirs:,.1f} in Prometheus, and {true:,} in truth")
                assert ours == pytest.approx(true, rel=0.15), query


def run_with_restarts(programs, endpoint):
    """Runs the programs side by side, and returns the times of the orders of each."""

    def run(program):
        return [at for _ in range(RUNS) for at in program.run(endpoint, RUN_SECONDS)]

    with concurrent.futures.ThreadPoolExecutor(len(programs)) as pool:
        return dict(zip([program.language for program in programs], pool.map(run, programs), strict=True))


def has_all(core, samples, start, end):
    found = {without_region(labels): points for labels, points in core.raw_samples(COUNTERS, start, end).items()}
    return all(set(points) <= set(found.get(labels, [])) for labels, points in samples.items())


def increases(client, name, seconds, start, end):
    """The increases of a counter over this range, by labels and time. There is one for each 15 s up to `end`."""
    query = f'increase({name}{{instance="host-1"}}[{seconds}s])'
    result = client.query_range(query, start + (end - start) % 15, end, 15)
    return {(without_region(labels), at): value for labels, points in result.items() for at, value in points}


def without_region(labels):
    return tuple(pair for pair in labels if pair[0] != "region")


def truth(name, order_times, start, end):
    """The true increase of a counter in a range, or `None` if it is not known."""
    if name == "sent_total":
        return SENT_PER_SECOND * (end - start)
    return sum(start < at <= end for at in order_times) if name in KNOWN else None


def compare(ours, theirs, true, context):
    if ours == pytest.approx(theirs, rel=1e-9):
        return "equal"
    assert true is not None and abs(ours - true) < abs(theirs - true), (ours, theirs, true, context)
    return "closer to the truth"
