"""Remote write to the OTLP/HTTP port of an edge, and to both ports of a core."""

import time

import pytest

from testing.harness import otlp, remote_write
from testing.harness.client import labels
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.ports import API, OTLP_HTTP
from testing.harness.remote_write import series
from testing.harness.server import quick
from testing.harness.waiting import eventually


@pytest.fixture(scope="module")
def cluster(directory):
    with Cluster(directory, "a", **quick(listen=EXPOSED, edge={"external_labels": {"rack": "7"}})) as cluster:
        cluster.add_edge("site")
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def shop(cluster):
    """The tenant's clients of the core and of the edge."""
    return cluster.tenant_clients("shop")


def sample(metric, age=0):
    return series(metric, [(1000 * (int(time.time()) - age), 1)])


@pytest.mark.parametrize("path", ["/api/v1/write", "/api/v1/push"])
def test_series_get_external_labels_on_the_otlp_port_and_none_on_the_api_port(shop, path):
    (core, edge), metric = shop, {"__name__": "routed", "path": path, "region": "own"}
    for node, port in ((edge, OTLP_HTTP), (core, OTLP_HTTP), (core, API)):
        assert remote_write.post(node, sample(metric), port, path).status == 204
    assert set(core.await_total(f'routed{{path="{path}"}}', 3)) == {
        labels(metric | {"rack": "7", "region": "site", "exported_region": "own"}),
        labels(metric | {"rack": "7"}),
        labels(metric),
    }


def test_edge_demands_an_api_key(shop):
    stranger = shop[1].with_key("wrong", shop[1].tls)
    assert remote_write.post(stranger, sample({"__name__": "up"}), OTLP_HTTP).status == 401


def test_edge_and_core_agree_on_the_elected_replica_of_each_pair(shop):
    core, edge = shop

    def post(node, port, replica, *pairs):
        message = (sample({"__name__": "paired", "cluster": pair, "__replica__": replica}) for pair in pairs)
        return remote_write.post(node, b"".join(message), port).status

    assert post(edge, OTLP_HTTP, "a", "eu") == 204
    assert post(core, API, "b", "eu") == 202
    assert post(core, API, "b", "eu", "us") == 204
    assert post(edge, OTLP_HTTP, "a", "us") == 202
    assert set(core.await_total("sum by (cluster, region) (paired)", 2)) == {
        labels({"cluster": "eu", "region": "site"}),
        labels({"cluster": "us"}),
    }


def test_rejections_of_an_edge_reach_the_tenant_and_the_log(cluster):
    core, edge = cluster.tenant_clients("noisy", retention={"samples": "2d"}, limits={"samples_per_second": 1})
    assert edge.request(OTLP_HTTP, "POST", "/api/v1/push", b"no", {"Content-Type": otlp.PROTOBUF}).status == 400
    message = sample({"job": "nameless"}) + sample({"__name__": "old"}, 3 * 86_400) + sample({"__name__": "kept"})
    assert remote_write.post(edge, message, OTLP_HTTP).status == 400
    flood = b"".join(sample({"__name__": "flood", "n": str(number)}) for number in range(1000))
    eventually(lambda: remote_write.post(edge, flood, OTLP_HTTP).status == 429)
    core.await_total("kept", 1)
    expected = dict.fromkeys(("request_invalid", "invalid_series", "too_old", "request_over_limit"), 1)
    eventually(lambda: core.api("status/rejections")["data"] == expected)
    assert all(reason in edge.log.read_text() for reason in expected)
