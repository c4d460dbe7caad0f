"""Random queries of stored samples have the same results as in a Prometheus 3 that has the same samples.

The earlier samples are in runs on the disk, and the later ones in the head. `QUERY_SEED` repeats a long run.
"""

import math
import os
import random

import pytest

from testing.harness import random_promql, remote_write, traffic
from testing.harness.client import labels
from testing.harness.peers import stores

pytestmark = pytest.mark.needs("prometheus")

HOUR = 3600
HOURS = 10
# Prometheus refuses samples that are an hour older than its newest one.
REQUEST_SECONDS = 1800


@pytest.fixture(scope="module")
def sides(server, directory):
    """Tributary, Prometheus, and the last second of their samples."""
    end = traffic.last_complete_minute()
    start = end - HOURS * HOUR
    series = random_promql.samples(random.Random(1), start, end)
    with stores.prometheus_3(directory) as prometheus:
        for first in range(start, end, REQUEST_SECONDS):
            times = range(1000 * first, 1000 * (first + REQUEST_SECONDS))
            parts = [(metric, [point for point in points if point[0] in times]) for metric, points in series]
            message = b"".join(remote_write.series(metric, points) for metric, points in parts if points)
            for side in server, prometheus:
                assert remote_write.post(side, message).status == 204
            if first == end - 2 * HOUR:
                server.stop()
                server.start()
        everything = f"sum(count_over_time(level[{HOURS}h]))"
        server.await_total(everything, prometheus.query(everything, end)[()], end)
        yield server, prometheus, end


def test_some_random_queries(sides):
    compare(sides, seed=1, queries=300)


@pytest.mark.long(minutes=8)
def test_many_random_queries(sides):
    compare(sides, seed=int(os.environ.get("QUERY_SEED") or random.getrandbits(32)), queries=20_000)


def compare(sides, seed, queries):
    *clients, end = sides
    draw, differences, with_results = random.Random(seed), [], 0
    for _ in range(queries):
        last, step = end - draw.randrange((HOURS - 1) * HOUR), draw.choice([0, 0, 7, 60, 300])
        times = {"start": last - 6 * step, "end": last, "step": step} if step else {"time": last}
        form = {"query": random_promql.query(draw), **times}
        ours, theirs = (points(client.post_form("query_range" if step else "query", form)) for client in clients)
        with_results += bool(theirs) and "error" not in theirs
        if wrong := [key for key in ours | theirs if not is_close(ours.get(key), theirs.get(key))]:
            first = "error" if "error" in wrong else wrong[0]
            differences.append(f"{form}, {end - last} s ago: {first} is {ours.get(first)}, not {theirs.get(first)}")
    assert not differences, "\n".join([f"{len(differences)} queries of the seed {seed} differ:", *differences[:30]])
    assert with_results > queries / 2, "most queries must have a result"


def points(reply):
    """The result as {(labels, seconds): value}, or the status of an error."""
    if reply.status != 200:
        return {"error": reply.status}
    return {
        (labels(series["metric"]), at): float(value)
        for series in reply.json()["data"]["result"]
        for at, value in series.get("values") or [series["value"]]
    }


def is_close(ours, theirs):
    if ours is None or theirs is None:
        return False
    return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-7) or (math.isnan(ours) and math.isnan(theirs))
