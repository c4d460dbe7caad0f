"""Five cores and two edges of `deploy/cluster`: each shard has three replicas, and any core answers for all."""

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, LATENCY
from testing.harness.local_cluster import local_cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.long(minutes=2)

SHARDS = 5
QUERIES = (
    CALLS,
    f"sum by (region) ({CALLS})",
    f"histogram_quantile(0.99, sum by (le, service_name) ({LATENCY}))",
    "count by (__name__) ({service_name='shop'})",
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
    first, *others = ([core.query(query) for query in QUERIES] for core in cores)
    assert all(first)
    for number, query in enumerate(QUERIES):
        assert [answers[number] for answers in others] == [first[number]] * 4, query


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
