"""An edge that keeps its own recent data."""

from testing.harness import otlp, ports, write_file
from testing.harness.alerts import AlertRecorder, rule_group
from testing.harness.client import CALLS, by_label
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

BY_SERVICE = f"sum by (service_name) ({CALLS})"


def await_calls(client, **expected):
    eventually(lambda: by_label(client.query(BY_SERVICE), "service_name") == expected)


def test_an_edge_serves_its_own_data_with_the_api_keys_of_the_cluster_and_applies_deletes(tmp_path):
    with Cluster(tmp_path, "a", **quick(listen=EXPOSED)) as cluster:
        edge = cluster.add_edge("plant")
        edge.config["local_copy"] = {"retention": "3d"}
        cluster.start()
        at_core, at_edge = cluster.tenant_clients("shop")
        _, stranger = cluster.tenant_clients("other")
        otlp.send(at_core, otlp.spans(1, "elsewhere", "op"))
        otlp.send(at_edge, otlp.spans(2, "press", "op") + otlp.spans(3, "secret", "op"))
        await_calls(at_core, elsewhere=1, press=2, secret=3)
        await_calls(at_edge, press=2, secret=3)
        assert "view of the edge plant" in at_edge.api("query", query=BY_SERVICE)["infos"][0]
        assert not stranger.query(BY_SERVICE)
        assert edge.with_headers({}, cluster.tls()).post_form("query", {"query": "1"}).status == 401
        assert b"<html" in at_edge.request(ports.API, "GET", "/").body

        # The own metrics of an edge with a copy are all in its scope.
        assert cluster.cores[0].ctl("loss", "list") == []

        delete = "admin/tsdb/delete_series", {"match[]": '{service_name="secret"}'}
        assert b"of a core" in at_edge.post_form(*delete).body
        edge.stop()
        assert at_core.post_form(*delete).status == 204
        edge.start()
        await_calls(at_edge, press=2)

        edge.stop()
        del edge.config["local_copy"]
        edge.start()
        assert not (edge.data / "local-copy").exists()


def test_an_edge_notifies_a_webhook_without_its_cores_although_it_has_restarted(tmp_path):
    rule = {"alert": "Broken", "expr": f'sum(increase({CALLS}{{service_name="broken"}}[30s])) > 0'}
    groups = [rule_group("site", "1s", rule) | {"on_edges": True}, rule_group("cores", "1s", rule | {"alert": "Other"})]
    with AlertRecorder() as webhook, Cluster(tmp_path, "a", **quick()) as cluster:
        [core], edge = cluster.cores, cluster.add_edge("plant")
        edge.config["local_copy"] = {"retention": "1d", "webhooks": [{"url": webhook.url}]}
        cluster.start()
        core.ctl_text("rule", "apply", write_file(tmp_path, "rules.yml", {"groups": groups}))
        otlp.send(edge, otlp.spans(1, "press", "op"))
        eventually(lambda: "site" in [group["name"] for group in edge.api("rules")["data"]["groups"]])
        core.kill()
        edge.kill()
        edge.start()
        otlp.send(edge, otlp.spans(1, "broken", "op"))
        await_calls(edge, press=1, broken=1)
        eventually(lambda: len(webhook.alerts) == 2, 90)
        assert [alert["status"] for alert in webhook.alerts] == ["firing", "resolved"]
        assert webhook.alerts[0]["labels"] == {"alertname": "Broken", "edge": "plant", "region": "plant"}
