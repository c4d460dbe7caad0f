"""Five cores and two edges of `deploy/cluster`: each shard has three replicas, and any core answers for all."""

import json
import time
from dataclasses import dataclass

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, LATENCY, labels
from testing.harness.local_cluster import local_cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.long(minutes=2)

SHARDS = 5
QUERIES = (
    CALLS,
    f"sum by (region) ({CALLS})",
    f"histogram_quantile(0.99, sum by (le, service_name) ({LATENCY}))",
    # The rules of the default SLOs write their first series for the service at some time while the cores are asked.
    "count by (__name__) ({service_name='shop', __name__!~'slo:.*|ALERTS.*'})",
)


@pytest.fixture(scope="module")
def nodes(directory):
    with local_cluster(directory, cores=5, edges=2, config=quick(store={"shards": SHARDS})) as nodes:
        eventually(lambda: len(nodes[0].ctl("status", "--wait")["cores"]) == 5)
        yield nodes[:5], nodes[5:]


def send(edges, service):
    """Sends 20 spans with different names, so that they reach several shards, to each edge."""
    for edge in edges:
        otlp.send(edge, [span for number in range(20) for span in otlp.spans(1, service, f"op-{number}")])


def test_each_shard_has_three_replicas_and_one_leader_and_no_core_has_all_shards(nodes):
    def is_balanced():
        cores = nodes[0][0].ctl("status")["cores"]
        replicas = [core["shards"] for core in cores]
        assert sum(replicas) == 3 * SHARDS and max(replicas) < SHARDS
        return sum(core["leaderships"] for core in cores) == SHARDS

    eventually(is_balanced, every=1)


def test_all_cores_give_the_same_answers(nodes):
    cores, edges = nodes
    send(edges, "shop")
    for core in cores:
        core.await_total(f'{CALLS}{{service_name="shop"}}', 40)
    by_core = [[ask(core, query) for query in QUERIES] for core in cores]
    for query, answers in zip(QUERIES, zip(*by_core)):
        if not answers[0].points or any(answer.points != answers[0].points for answer in answers):
            pytest.fail(describe_difference(cores, query, answers), pytrace=False)


def test_cluster_works_without_the_core_with_most_leaderships_which_catches_up_later(nodes):
    cores, edges = nodes
    busiest = max(cores[0].ctl("status")["cores"], key=lambda core: core["leaderships"])
    [lost] = [core for core in cores if busiest["name"].endswith(core.name)]
    lost.kill()
    send(edges, "outage")
    for core in set(cores) - {lost}:
        core.await_total(f'{CALLS}{{service_name="outage"}}', 40)
    lost.start()
    send(edges, "outage")
    for core in cores:
        core.await_total(f'{CALLS}{{service_name="outage"}}', 80)


@dataclass
class Answer:
    points: dict
    warnings: list
    asked_at: float
    seconds: float


def ask(core, query, **parameters):
    asked_at = time.time()
    response = core.api("query", query=query, **parameters)
    points = {labels(series["metric"]): float(series["value"][1]) for series in response["data"]["result"]}
    return Answer(points, response.get("warnings", []), asked_at, time.time() - asked_at)


def describe_difference(cores, query, answers):
    """The answers of all cores to a query, what they answer now, and their status.

    A core that has read a lagging replica answers as of an earlier time: it lacks the newest spans, and agrees with the
    others later. If it took more than a second, it has probably replaced a core that did not respond. Values that are
    too high, or that stay different, are a fault in the data or in the query.
    """
    usual = max((answer.points for answer in answers), key=[answer.points for answer in answers].count)
    lines = [f"The answers to {query} differ or are empty. The most common one has {len(usual)} series."]

    def describe(what, answer):
        lines.append(f"{what} at {answer.asked_at:.3f} in {answer.seconds:.3f} s, with the warnings {answer.warnings}")
        for series in sorted(usual.keys() | answer.points.keys()):
            if answer.points.get(series) != usual.get(series):
                lines.append(f"    {dict(series)}: {answer.points.get(series)} instead of {usual.get(series)}")

    for core, answer in zip(cores, answers):
        describe(f"{core.name} answered", answer)
    try:
        for core in cores:
            describe(f"{core.name} answered again", ask(core, query))
            describe(f"{core.name} answered with incomplete data", ask(core, query, latency_offset=0))
            lines.append(f"{core.name} has complete data up to {core.query(f'max(timestamp({CALLS}))').get(())}")
        for core in cores:
            for command in (["status"], ["shard", "list"], ["edge", "list"]):
                lines.append(f"{core.name}, ctl {' '.join(command)}: {json.dumps(core.ctl(*command))}")
    except (AssertionError, OSError) as error:
        lines.append(f"{core.name} has failed: {error}")
    return "\n".join(lines)
