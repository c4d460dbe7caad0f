"""The scope of an edge, as its operator and its clients see it."""

import json

from testing.harness import otlp, ports
from testing.harness.client import CALLS, by_label
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually


def calls(client, label):
    return by_label(client.query(f"sum by ({label}) ({CALLS})"), label)


def export(client):
    return client.request(ports.OTLP_HTTP, "POST", "/v1/traces", b"{}", {"Content-Type": "application/json"})


def test_an_edge_serves_only_its_tenants_and_follows_a_change_of_its_scope(tmp_path):
    with Cluster(tmp_path, "a", **quick(listen=EXPOSED)) as cluster:
        [core], edge = cluster.cores, cluster.add_edge("plant")
        edge.token_flags += ("--tenant", "branch", "--label", "country=pt")
        cluster.start()
        branch, branch_at_edge = cluster.tenant_clients("branch")
        shop, shop_at_edge = cluster.tenant_clients("shop")
        otlp.send(branch_at_edge, otlp.spans(2, "press", "op"))
        eventually(lambda: calls(branch, "country") == {"pt": 2})
        refusal = export(shop_at_edge)
        assert refusal.status == 401
        assert b"outside the scope of this edge" in refusal.body
        assert b"shop" not in (edge.data / "TENANTS").read_bytes()
        assert "branch; country=pt; region=plant" in core.ctl_text("edge", "list")

        core.ctl("edge", "scope", "plant", "--tenant", "branch,shop", "--label", "country=es")
        eventually(lambda: "starts again with them" in edge.log.read_text())
        eventually(lambda: edge.log.read_text().count("tributary edge plant is ready") == 2)
        otlp.send(shop_at_edge, otlp.spans(3, "cart", "op"))
        eventually(lambda: calls(shop, "country") == {"es": 3})
        # The edge's own metrics are in its scope all the time.
        assert core.ctl("loss", "list") == []
        assert "edge.scope" in json.dumps(core.ctl("audit"))


def test_a_tenant_that_is_created_again_inherits_nothing(tmp_path):
    with Cluster(tmp_path, "a", **quick(listen=EXPOSED)) as cluster:
        [core], edge = cluster.cores, cluster.add_edge("plant")
        edge.token_flags += ("--tenant", "shop")
        cluster.start()
        shop, at_edge = cluster.tenant_clients("shop")
        otlp.send(at_edge, otlp.spans(5, "secret", "op"))
        otlp.send(shop, otlp.spans(7, "cart", "op"))
        eventually(lambda: calls(shop, "service_name") == {"secret": 5, "cart": 7})
        otlp.send(at_edge, otlp.spans(1, "on-its-way", "op"))
        core.ctl("tenant", "delete", "shop", "--force")

        shop, at_edge = cluster.tenant_clients("shop")
        assert export(at_edge).status == 401
        otlp.send(shop, otlp.spans(1, "cart", "op"))
        eventually(lambda: calls(shop, "service_name") == {"cart": 1})
        for response in [shop.api("status/tsdb", limit=1000), core.ctl("cardinality", "--tenant", "shop")]:
            assert "cart" in json.dumps(response)
            assert "secret" not in json.dumps(response)
            assert "on-its-way" not in json.dumps(response)
