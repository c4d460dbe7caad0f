"""One core and three edges of `deploy/cluster`: spans count exactly once, whichever node is down meanwhile."""

import shutil
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, LATENCY
from testing.harness.local_cluster import local_cluster
from testing.harness.ports import API
from testing.harness.server import quick
from testing.harness.waiting import eventually


@pytest.fixture(scope="module")
def nodes(directory):
    with local_cluster(directory, cores=1, edges=3, config=quick()) as nodes:
        yield nodes


def connected_edges(core):
    return {edge["name"]: edge["region"] for edge in core.ctl("edge", "list") if edge["connected"]}


def test_edges_connect_with_the_regions_that_cluster_json_names(nodes):
    core, *edges = nodes
    assert [edge.region for edge in edges] == ["eu-1", "us-1", "eu-1"]
    eventually(lambda: connected_edges(core) == {f"edge/{edge.name}": edge.region for edge in edges})


def test_counts_of_several_edges_add_up_to_those_of_one(nodes):
    core, *edges = nodes
    end_ns, durations = time.time_ns(), [10**6 * (1 + number * number // 100) for number in range(300)]
    otlp.send(edges[0], [otlp.Span("whole", "op", end_ns, duration) for duration in durations])
    for number, edge in enumerate(edges):
        otlp.send(edge, [otlp.Span("split", "op", end_ns, duration) for duration in durations[number::3]])
    assert sorted(core.await_total(f"sum by (service_name, region) ({CALLS})", 600).values()) == [100, 200, 300]
    split, whole = core.query(f"histogram_quantile(0.99, sum by (le, service_name) ({LATENCY}))").values()
    assert split == whole > 0
    assert all(shard["failure"] is None and shard["entries"] > 0 for shard in core.ctl("status")["shards"])


def test_edge_refuses_queries_and_refers_to_a_core(nodes):
    reply = nodes[1].request(API, "GET", "/api/v1/query?query=up")
    assert reply.status == 503 and "a core" in reply.json()["error"]


def test_removed_edge_joins_again_with_an_empty_data_folder(nodes):
    core, *_, edge = nodes
    assert [removed["name"] for removed in core.ctl("edge", "remove", edge.name, "--force")] == ["edge/edge-3"]
    edge.kill()
    shutil.rmtree(edge.data)
    edge.start()
    eventually(lambda: "edge/edge-3" in connected_edges(core))


def test_nothing_is_lost_while_the_core_is_down_even_if_an_edge_is_killed(nodes):
    core, *edges = nodes
    core.kill()
    for edge in edges:
        otlp.send(edge, otlp.spans(10, "later", "op"))
    edges[1].kill()
    edges[1].start()
    core.start()
    for edge in edges:
        otlp.send(edge, otlp.spans(5, "later", "op"))
    core.await_total(f'{CALLS}{{service_name="later"}}', 45)
