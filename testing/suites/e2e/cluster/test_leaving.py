"""The probes of nodes that start, and edges that leave their cluster."""

import pytest

from testing.harness import otlp, processes
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.ports import HEALTH, OTLP_GRPC
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually


@pytest.fixture(scope="module")
def cluster(directory):
    # The grace period is so long that only leaving delivers the counts in time.
    with Cluster(directory, "a", **quick()) as cluster:
        cluster.add_edge("eu", grace="59s")
        cluster.start()
        yield cluster


def probes(node):
    return [node.request(HEALTH, "GET", f"/health/{probe}").status for probe in ("live", "ready")]


def has_signed_off(cluster):
    return [bool(edge["signed_off_ms"]) for edge in cluster.cores[0].ctl("edge", "list")] == [True]


def test_edge_serves_while_it_is_no_longer_ready_and_then_delivers_all(cluster):
    [core], [edge] = cluster.cores, cluster.edges
    edge.kill()
    usual, listen = edge.config, {"address": "0.0.0.0", "tls": {"insecure": True}, "require_api_keys": "never"}
    edge.config = {"edge": usual["edge"] | {"shutdown": {"delay": "1m"}}, "listen": listen}
    edge.start()
    edge.config = usual
    eventually(lambda: probes(edge) == probes(core) == [200, 200])
    edge.process.terminate()
    eventually(lambda: probes(edge) == [200, 503])
    otlp.send(edge, otlp.spans(10, "last", "op"))
    assert edge.stop() == 0 and has_signed_off(cluster)
    core.await_total(CALLS, 10, seconds=20)
    assert "warnings" not in core.api("query", query=CALLS)


def test_drain_delivers_what_an_edge_could_not_send(cluster):
    [core], [edge] = cluster.cores, cluster.edges
    core.kill()
    edge.start()
    assert probes(edge) == [200, 503], "the cluster would not miss this edge's counts"
    core.start()
    eventually(lambda: probes(edge) == [200, 200])
    assert not has_signed_off(cluster)
    core.kill()
    otlp.send(edge, otlp.spans(10, "left", "op"))
    assert edge.stop() == 0 and "--drain" in edge.log.read_text()
    assert "stays in its data folder" in processes.run([*edge.command(), "--drain"], fails=True).stderr
    core.start()
    assert not has_signed_off(cluster)
    assert "can be deleted" in processes.run([*edge.command(), "--drain"]).stdout
    assert has_signed_off(cluster)
    core.await_total(f'{CALLS}{{service_name="left"}}', 10, seconds=20)


def test_edge_signs_off_only_when_its_destination_has_all_data(cluster, tmp_path):
    [edge], far = cluster.edges, Server(tmp_path, config=quick())
    usual, destination = edge.config, {"endpoint": f"http://127.0.0.1:{far.port(OTLP_GRPC)}"}
    edge.config = usual | {"destinations": {"far": destination}}
    edge.start()
    eventually(lambda: not has_signed_off(cluster))
    otlp.send(edge, otlp.spans(10, "forwarded", "op"))
    assert edge.stop() == 0 and "has not signed off" in edge.log.read_text()
    assert "data folder: far" in processes.run([*edge.command(), "--drain"], fails=True).stderr
    assert not has_signed_off(cluster)
    with far:
        far.start()
        processes.run([*edge.command(), "--drain"])
        far.await_total(f'{CALLS}{{service_name="forwarded"}}', 10)
    assert has_signed_off(cluster)
    edge.config = usual


def test_edge_that_cannot_join_is_live_but_not_ready(cluster):
    [core], edge = cluster.cores, cluster.add_edge("us")
    command = edge.command()
    core.kill()
    with processes.background(command, edge.log):
        eventually(lambda: edge.is_up("/health/live", HEALTH))
        assert probes(edge) == [200, 503]
        core.start()
        eventually(lambda: probes(edge) == [200, 200])
