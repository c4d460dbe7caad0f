"""The audit log has each change with its actor, on all cores and in the backup. The tests build on each other."""

import json
import time

import pytest

from testing.harness import otlp, write_file
from testing.harness.alerts import rule_group
from testing.harness.buckets import KEY, Folder
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.issuer import DEVICE_USER
from testing.harness.ports import ADMIN, API
from testing.harness.server import quick, tributary
from testing.harness.waiting import eventually

DELETE = "admin/tsdb/delete_series", {"match[]": "{service_name='web'}"}
OPERATOR, USER = "key:operator", "user:platform@example.com (platform)"
REFUSALS_PER_MINUTE = 20
CLIENT_SECRET = "secret-4c9e"
# The actor, the action, the tenant and a part of the details of each change that the fixture `secrets` makes.
CHANGES = [
    (OPERATOR, "tenant.create", "shop", ""),
    (OPERATOR, "tenant.change", "shop", "limits"),
    (OPERATOR, "key.create", "shop", "eraser: delete"),
    ("key:eraser", "series.delete", "shop", '{service_name="web"}'),
    (USER, "series.delete", "shop", '{service_name="web"}'),
    (USER, "store.checkpoint", "", ""),
    (OPERATOR, "key.revoke", "shop", "eraser"),
    (OPERATOR, "token.create", "", '"eu"'),
    (OPERATOR, "token.revoke", "", ""),
    (OPERATOR, "rules.change", "shop", "applied rules.yml"),
    (OPERATOR, "settings.change", "", "to 123d"),
    (OPERATOR, "rules.change", "shop", "deleted rules.yml"),
    (OPERATOR, "series.delete", "shop", "all data"),
    (OPERATOR, "tenant.delete", "shop", ""),
]


@pytest.fixture(scope="module")
def cluster(directory, issuer):
    groups = {
        "platform": {"operator": "full", "tenants": ["shop"], "scopes": ["delete"]},
        "support": {"operator": "read_only", "tenants": ["default"], "scopes": ["delete"]},
        DEVICE_USER: {"operator": "read_only"},
    }
    sign_in = issuer.config(groups)
    sign_in["oidc"]["client_secret"] = f"${{file:{write_file(directory, 'secret', CLIENT_SECRET)}}}"
    config = quick(listen=EXPOSED, log={"format": "json"}, **sign_in)
    with Folder(directory) as bucket, Cluster(directory, "ab", backup=bucket.config, **config) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture(scope="module", autouse=True)
def secrets(cluster, issuer):
    """Makes the changes of `CHANGES`, and returns the secrets that were involved."""
    core, tls = cluster.cores[0], cluster.tls()
    session, token = issuer.sign_in(core.with_headers({}, tls), "platform"), issuer.token("platform")
    cluster.apply_tenant("shop")
    cluster.apply_tenant("shop", limits={"label_sets": 10})
    key = cluster.create_key("eraser", "--tenant=shop", "--scope=delete")
    for credential in (key, session):
        assert core.with_key(credential, tls).post_form(*DELETE).status == 204
    assert core.with_key(token, tls).post_form("admin/tsdb/checkpoint", {}).status < 300
    core.ctl("key", "revoke", "eraser")
    assert core.with_key(key, tls).post_form(*DELETE).status == 401
    join_token = core.ctl("edge", "token", "--region=eu")["token"]
    core.ctl_text("token", "revoke", *(one["id"] for one in core.ctl("token", "list") if one["location"] == "eu"))
    rule = {"alert": "Down", "expr": "up == 0", "annotations": {"link": "secret-b7f1"}}
    write_file(core.directory, "rules.yml", {"groups": [rule_group("all", "1m", rule)]})
    core.ctl_text("rule", "apply", "--tenant=shop", "rules.yml")
    core.ctl("settings", "set", "store.retention.samples", "123d", "--force")
    core.ctl("tenant", "delete", "shop", "--force")
    of_cluster = cluster.key_file.read_text().strip(), KEY, CLIENT_SECRET
    return key, session, token.rpartition(".")[2], join_token.rpartition(".")[2], "secret-b7f1", *of_cluster


def records(core, *flags):
    """The records, the oldest first, without those of what the cores do by themselves at any time."""
    return [one for one in core.ctl("audit", "--limit=0", *flags)[::-1] if not one["actor"].startswith("core/")]


def logged(core, outcome):
    lines = [json.loads(line) for line in core.log.read_text().split("\n")[:-1] if line.startswith("{")]
    return [line for line in lines if line["message"] == "audit" and line.get("outcome") == outcome]


def test_each_change_is_recorded_and_logged_with_its_actor_address_and_outcome(cluster):
    core = cluster.cores[0]
    for found in records(core), [line for line in logged(core, "succeeded") if line["address"]]:
        found = found[-len(CHANGES) :]
        assert [(one["actor"], one["action"], one["tenant"]) for one in found] == [change[:3] for change in CHANGES]
        for record, (*_, details) in zip(found, CHANGES):
            assert details in record["details"]
            assert record["address"] in ("127.0.0.1", "::1") and record["outcome"] == "succeeded"
    assert [line["action"] for line in logged(core, "started") if line["tenant"]] == ["series.delete"] * 3
    assert [one["actor"] for one in records(core, "--search=node.join") if "core-2" in one["details"]] == ["node"]


def test_change_that_the_cluster_rejects_is_recorded_as_failed(cluster):
    core, began_ms = cluster.cores[0], int(1000 * time.time())
    refusal = core.ctl_refusal("key", "create", "orphan", "--tenant=missing", "--scope=read")
    [record] = records(core, "--tenant=missing")
    assert (record["actor"], record["action"], record["outcome"]) == (OPERATOR, "key.create", "failed")
    assert record["error"] and record["error"] in refusal
    assert began_ms <= record["time_ms"] <= 1000 * time.time()


def test_padding_does_not_hide_what_was_deleted(cluster, issuer):
    core = cluster.cores[0]
    form = {"match[]": f"#harmless{' ' * 1000}\nhidden", "start": "0" * 1000 + "86400"}
    assert core.with_key(issuer.token("support"), cluster.tls()).post_form(DELETE[0], form).status == 204
    details = records(core)[-1]["details"]
    assert "hidden" in details and "from 1970-01-02" in details


@pytest.mark.parametrize(
    "claims, name",
    [
        ({"email": "admin@example.com", "email_verified": False}, "support"),
        ({"email": "admin@example.com (admin) \u202e"}, "admin@example.com__admin___"),
    ],
)
def test_user_cannot_imitate_another_actor(cluster, issuer, claims, name):
    core = cluster.cores[0]
    assert core.with_key(issuer.token("support", **claims), cluster.tls()).post_form(*DELETE).status == 204
    assert records(core)[-1]["actor"] == f"user:{name} (support)"


def test_sign_in_and_sign_out_are_logged_with_the_address(cluster, tmp_path, monkeypatch):
    core, of_ctl = cluster.cores[0], f"user:{DEVICE_USER}@example.com ({DEVICE_USER})"
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for command in ("login", "logout"):
        tributary("ctl", command, f"--address=localhost:{core.port(ADMIN)}", "--ca-file", cluster.ca_file())
    expected = [(USER, "user.sign_in"), (of_ctl, "user.sign_in"), (of_ctl, "user.sign_out")]
    eventually(lambda: [(line["actor"], line["action"]) for line in logged(core, None)] == expected)
    assert {line.get("address") for line in logged(core, None)} <= {"127.0.0.1", "::1"}


def test_client_secret_in_an_error_of_the_provider_is_not_passed_on(cluster, issuer, monkeypatch):
    monkeypatch.setattr(issuer, "exchange", lambda _: {"error": "invalid_client", "error_description": CLIENT_SECRET})
    reply = issuer.code_flow(cluster.cores[0].with_headers({}, cluster.tls()), "platform")
    assert reply.status == 401 and b"invalid_client" in reply.body
    assert CLIENT_SECRET not in reply.body.decode()


def test_refused_requests_are_only_logged_and_at_a_limited_rate(cluster):
    core, tls = cluster.cores[1], cluster.tls()
    observer = core.with_key(core.ctl("key", "create", "observer", "--operator", "--read-only")["key"], tls)
    stranger, before = core.with_key("x" * 40, tls), records(core)
    assert otlp.post(stranger, b"{}").status == 401
    for _ in range(5 * REFUSALS_PER_MINUTE):
        assert stranger.post_form(*DELETE).status == 401
    assert observer.request(API, "POST", "/api/v1/admin/tsdb/scrub").status == 403
    [known] = eventually(lambda: [line for line in logged(core, "refused") if line["actor"]])
    assert (known["actor"], known["address"], known["path"]) == (
        "key:observer",
        "127.0.0.1",
        "/api/v1/admin/tsdb/scrub",
    )
    paths = [line["path"] for line in logged(core, "refused") if not line["actor"]]
    assert REFUSALS_PER_MINUTE <= len(paths) <= 2 * REFUSALS_PER_MINUTE  # A second minute may have begun.
    assert records(core) == before
    assert "/v1/traces" in paths


def test_api_of_another_core_has_the_same_records(cluster):
    first, second = cluster.cores
    operator = second.with_key(cluster.key_file.read_text().strip(), cluster.tls())
    eventually(lambda: operator.api("audit")["data"]["records"] == first.ctl("audit", "--limit=0"))


def test_restore_keeps_the_records_adds_its_own_and_ends_all_sessions(cluster, issuer):
    def status_with(session):
        return cluster.cores[0].with_key(session, cluster.tls()).request(API, "GET", "/api/v1/audit").status

    session = issuer.sign_in(cluster.cores[0].with_headers({}, cluster.tls()), "platform")
    assert status_with(session) == 200
    before = records(cluster.cores[0])
    cluster.cores[0].ctl("backup", "create")
    cluster.restore("a")
    [core] = cluster.cores
    assert records(core)[: len(before)] == before
    eventually(lambda: [one["outcome"] for one in records(core, "--search=cluster.restore")] == ["succeeded"])
    assert status_with(issuer.sign_in(core.with_headers({}, cluster.tls()), "platform")) == 200
    assert status_with(session) == 401


def test_no_secret_is_in_a_record_or_in_the_log_of_a_process(cluster, secrets):
    texts = [core.log.read_text() for core in (*cluster.lost, *cluster.cores)]
    texts.append(json.dumps(cluster.cores[0].ctl("audit", "--limit=0")))
    assert [secret for secret in secrets if any(secret in text for text in texts)] == []
