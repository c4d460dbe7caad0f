"""A team manages the rules of its tenant with its own API key, by `ctl` and by the ruler API."""

import json

import pytest

from testing.harness import ports, write_file
from testing.harness.server import Server

RULER = "/prometheus/config/v1/rules"
GROUP = {"name": "per minute", "interval": "1m", "rules": [{"record": "team:one", "expr": "vector(1)"}]}


@pytest.fixture(scope="module")
def key(exposed):
    for tenant in ("shop", "other"):
        exposed.apply_tenant(tenant, limits={"rules": 100})
    return exposed.create_key("team", "--tenant=shop", "--scope=rules,read")


def test_a_team_applies_resources_and_slos_only_to_its_own_tenant(exposed, key, tmp_path):
    core = exposed.cores[0]
    key_file = write_file(tmp_path, "team.key", key)

    def as_team(*arguments, tenant="shop", **options):
        done = Server.run_ctl(core, *arguments, "--tenant", tenant, "--api-key-file", key_file, **options)
        return done.stdout + done.stderr

    resource = {"apiVersion": "monitoring.coreos.com/v1", "kind": "PrometheusRule", "spec": {"groups": [GROUP]}}
    rules = write_file(tmp_path, "rules.yaml", resource)
    as_team("rule", "apply", rules)
    as_team("slo", "apply", write_file(tmp_path, "slo.yaml", {"availability": "99"}))
    assert GROUP["name"] in as_team("rule", "list")
    assert "is not for the tenant" in as_team("rule", "apply", rules, tenant="other", fails=True)

    many = write_file(tmp_path, "many.yaml", {"groups": [GROUP | {"rules": GROUP["rules"] * 100}]})
    assert "exceed the limit rules of 100" in as_team("rule", "apply", many, fails=True)
    as_team("rule", "delete", rules)
    audited = core.ctl_text("audit", "--tenant=shop").splitlines()
    assert sum("key:team" in line and "rules.change" in line for line in audited) == 3, audited


def test_the_ruler_api_stores_lists_and_deletes_rule_groups(exposed, key):
    team = exposed.cores[0].with_key(key, exposed.tls())
    namespace, group = f"{RULER}/team%2Fa", f"{RULER}/team%2Fa/per%20minute"

    def ask(method, path, body=None):
        return team.request(ports.API, method, path, body and json.dumps(body))

    assert ask("POST", namespace, GROUP).status == 202
    assert ask("POST", namespace, GROUP | {"name": "second"}).status == 202
    refused = ask("POST", namespace, GROUP | {"rules": [{"record": "broken", "expr": "sum("}]})
    assert refused.status == 400 and "parse error" in refused.json()["error"]
    assert ask("GET", group).body.decode().split() == (
        "name: per minute interval: 1m rules: - record: team:one expr: vector(1)".split()
    )
    assert ask("GET", RULER).body == ask("GET", namespace).body

    assert [ask(method, group).status for method in ("DELETE", "GET", "DELETE")] == [202, 404, 404]
    assert [ask(method, namespace).status for method in ("GET", "DELETE", "GET")] == [200, 202, 404]
