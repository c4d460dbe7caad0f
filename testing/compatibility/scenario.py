"""What happens to the cluster that is recorded. Each step adds the questions that show what it has stored."""

import json

from testing.compatibility import configuration, telemetry
from testing.harness import otlp, processes, remote_write, traffic, write_file
from testing.harness.alerts import seconds_of
from testing.harness.client import CALLS
from testing.harness.issuer import cookie
from testing.harness.ports import API
from testing.harness.server import quick
from testing.harness.traffic import DAY, HOUR, MINUTE
from testing.harness.waiting import eventually

# A fixed time puts each stage into the same period, day and month in every recording. It is long ago, so a test that
# depends on the real clock fails at once, and not years later.
START = int(seconds_of("2021-01-15T12:00:00Z"))
RETENTION = {"raw": "3d", "minutes": "10d", "hours": "40d"}
EXEMPLAR_RETENTION = 14 * DAY
SHOP = {"name": "shop", "metrics": {"sums": [{"name": "items", "attribute": "items"}], "prices": [telemetry.PRICE]}}
SAMPLED = {"tail_sampling": {"policies": [{"errors": True, "keep": "100%"}], "wait": "1h", "exemplars": False}}


def configs(issuer, directory="$DIRECTORY"):
    common = quick(listen={"require_api_keys": "always"}, edge={"max_span_age": "200d", "dedup": {"window": "1d"}})
    destination = {"protocol": "http", "tenants": ["traced"]}
    sign_on = issuer.config({user: {"tenants": ["shop"]} for user in ("signed-in", "signed-out")})
    sign_on["oidc"]["max_age"] = "1h"
    core = sign_on | {
        "store": common["store"] | {"retention": {"raw": "200d"}},
        "backup": {
            "url": f"file://{directory}/backup/objects",
            "encryption_key_file": f"{directory}/backup/key",
            "interval": "1s",
        },
        "remote_write": {"other": {"url": "$SINK/write", "match": ["unsent"], "tenant": "shop"}},
        "rules": {"builtin_alerts": False},
    }
    destinations = {
        "all": destination | {"endpoint": "$SINK/all", "signals": ["traces", "logs", "metrics"]},
        "sampled": destination | {"endpoint": "$SINK/sampled", "sampled": True},
    }
    edge = {"destinations": destinations, "local_copy": {"retention": "1d"}}
    return {"core": common | core, "edge": common | edge}


def bootstrap(site, ask):
    """The cluster has been restored once, which leaves a loss and new timelines, and is replacing its CA."""
    write_file(site.directory, "backup/key", "an encryption key that only tests use")
    site.start(site.core)
    site.keys["operator"] = site.key_file.read_text().strip()
    until = site.restorable_time()
    site.restorable_time()
    site.restore("a", "--until", until)
    site.core.run_ctl("ca", "rotate")
    site.start(site.edge)
    for tenant in SHOP, {"name": "traced"} | SAMPLED, {"name": "web"}, {"name": "configured"}:
        site.apply_tenant(**tenant)
        name = tenant["name"]
        site.keys[name] = site.create_key(name, "--tenant", name, "--scope", "write,read,delete")
    site.await_tenant_registry()
    ask.ctl("loss list", "[0, 1]", fields="id acknowledged shards from_ms to_ms")
    ask.ctl("ca status", "BEGIN CERTIFICATE", fields="certificate sha256 previous_sha256")
    ask.ctl("edge list", '"eu"', fields="id name region")


def configure(site, ask, folder):
    for file in sorted(folder.iterdir()):
        configuration.load(site.core, file)
    unused = configuration.unused_settings(site.core, folder)
    assert not unused, f"add these settings to {configuration.__file__}: {unused}"
    ask.ctl("tenant show configured", "prometheus_replica")
    ask.ctl("rule show rules.yaml --tenant configured", "vector(42)")
    ask.ctl("slo show --tenant configured", "99.99")
    ask.api("configured", "alerts", {}, '"firing"', '"pending"')


def administer(site, ask, stage):
    """Changes the cluster metadata, once for its snapshot and once for its log."""
    ctl = site.core.run_ctl
    site.apply_tenant(stage)
    site.apply_tenant(f"{stage}-deleted")
    ctl("tenant", "delete", f"{stage}-deleted", "--force")
    for name in stage, f"{stage}-revoked":
        site.keys[name] = site.create_key(name, "--tenant", stage, "--scope", "read", "--ttl", "90d")
    ctl("key", "revoke", f"{stage}-revoked")
    ctl("edge", "token", "--region", stage, "--ttl", "1d", "--uses", "3", "--tenant", stage, "--label", "floor=2")
    ctl("edge", "scope", site.edge.name, "--max-rate", f"{10 * len(stage)}MiB")
    site.keys[f"{stage}-team"] = site.create_key(f"{stage}-team", "--tenant", stage, "--scope", "rules")
    group = json.dumps({"name": "team", "rules": [{"record": "team", "expr": "vector(7)"}]})
    assert site.client(f"{stage}-team").request(API, "POST", "/config/v1/rules/team", group).status == 202
    ctl("settings", "set", "cluster.replace_after", f"{len(stage)}h")
    for command in "pin", "reject":
        ctl("template", command, f"GET /{command}/*", "--service", "web", "--tenant", stage)
    write_file(site.core.directory, "rules.yaml", configuration.RULES)
    ctl("rule", "apply", "rules.yaml", "--tenant", stage)
    installer = site.binary, "installer", "--data", site.core.data, f"--port-offset={site.core.offset}"
    processes.run([*installer, "report", stage.encode().hex()])
    assert telemetry.write_as_replica(site.client("shop"), stage, "a", site.now()) == 204
    ask.total(stage, "vector(1)", START, 1)
    ask.api(f"{stage}-revoked", "labels", {}, "401")
    ask.ctl(f"template list --tenant {stage}", "pinned", "rejected")
    ask.ctl(f"rule show rules.yaml --tenant {stage}", "vector(42)")
    ask.api(stage, "rules", {}, "vector(7)", fields="groups name rules query")


def list_changes(ask):
    ask.ctl("tenant list", '"snapshot"', '"log"', fields="name keys")
    ask.ctl("key list", '"snapshot"', '"log"', may_grow=True)
    ask.ctl("token list", '"snapshot"', '"log"')
    ask.ctl("edge list", str(30 << 20), fields="name scope tenants labels region max_rate")
    ask.ctl("settings show", "3h", "200d")
    ask.ctl("upgrade status", b"log".hex(), fields="latest")
    ask.ctl("audit --limit 0", "snapshot-revoked", "log-revoked", may_grow=True)


def sign_in_and_out(site, ask, issuer):
    for user in "signed-in", "signed-out":
        site.keys[user] = issuer.sign_in(site.core, user, iat=site.now(), exp=site.now() + DAY)
    assert site.core.request(API, "POST", "/auth/logout", headers=cookie(site.keys["signed-out"])).status == 204
    ask.total("signed-in", "vector(1)", START, 1)
    ask.api("signed-out", "labels", {}, "401")


def cause_incident(site, ask):
    """Half of a service's requests fail for ten minutes."""
    sender = traffic.Sender(site.client("web", site.edge))
    templates = [traffic.template("POST /pay", 5_000_000, has_failed, kind=2) for has_failed in (False, True)]
    for step in range(180):
        counts = {0: 20, 1: 20} if 80 <= step < 100 else {0: 40}
        sender.add(traffic.resource("checkout"), templates, counts, START - 3 * HOUR + 30 * step)
    sender.flush()
    fields = "incidents id service root kind state since until foundAt regions impact failedRequests"
    ask.api(
        "web",
        "incidents",
        {"start": START - 3 * HOUR, "end": START - 2 * HOUR},
        "checkout",
        '"failedRequests": 400',
        fields=fields,
    )


def exceed_cardinality(site, ask):
    """A service has its span names restricted, and gets a learned template."""
    site.apply_tenant("web", limits={"label_values": 1200})
    site.await_tenant_registry()
    sender = traffic.Sender(site.client("web", site.edge))

    def is_learned():
        sender.add_names("orders", (f"GET /orders/{1000 + next(otlp.ids)}" for _ in range(300)), site.now())
        sender.flush()
        return site.core.ctl("template", "list", "--tenant", "web")

    eventually(is_learned, every=2)
    ask.ctl("template list --tenant web", "GET /orders/*")
    eventually(lambda: "too many label sets" in site.core.log.read_text())
    ask.total("web", f'sum({CALLS}{{service_name="orders"}})', site.now() + 1, sender.sent)


def store_history(site, ask):
    """Old data is checkpointed, and a shorter retention then makes rollups and the sums of months."""
    # A counter keeps the sum of its expired months only while it has later data.
    for age in 100 * DAY, 2 * DAY:
        _store(site, "months", START - age)
    ask.total("shop", f'{CALLS}{{service_name="months"}}', START - 2 * DAY, 2 * telemetry.SPANS)
    ask.total("shop", f'{CALLS}{{service_name="months"}}', START - 100 * DAY, 0)
    for stage, age in ("hours", 20 * DAY), ("minutes", 5 * DAY), ("final", 8 * HOUR), ("recent", 2 * HOUR):
        _store(site, stage, START - age)
        ask.stage(stage, START - age, has_exemplars=age < EXEMPLAR_RETENTION)
        if age < EXEMPLAR_RETENTION:
            ask.span_exemplars(stage, START - age)
    for age in DAY, DAY + 8 * HOUR:  # A day with several final runs gets their sum.
        _store(site, "days", START - age)
    ask.total("shop", f'sum(increase({CALLS}{{service_name="days"}}[2d]))', START - HOUR, 2 * telemetry.SPANS)
    # This range has so many whole days that it reads the operation sums.
    by_operation = f'sum by (span_name) (increase({CALLS}{{service_name=~"days|minutes"}}[8d]))'
    ask.total("shop", by_operation, START, 3 * telemetry.SPANS)
    _store(site, "purged", START - 9 * HOUR)
    _store(site, "hidden", START - 10 * HOUR)
    _checkpoint(site)
    _delete(site, ask, "purged", START - 9 * HOUR)
    site.core.ctl(
        "tenant", "apply", write_file(site.directory, "shop.yaml", SHOP | {"retention": RETENTION}), "--force"
    )

    def has_every_content():
        _checkpoint(site)
        sizes = site.client("operator").counters_by("tributary_store_data_bytes", "content")
        assert all(sizes.values()), sizes
        return sizes

    eventually(has_every_content, every=1)
    ask.api("shop", "metadata", {"metric": "orders_total"}, "Paid orders.")
    ask.api("shop", "label/job/values", {"start": START - 30 * DAY, "end": START - DAY}, "hours", "minutes")


def write_snapshots(site):
    """All that follows is only in the Raft logs, and in the log of the backup."""
    site.core.ctl("backup", "create")
    assert site.core.stop() == 0
    site.core.start()


def fill_head(site, ask):
    _store(site, "head", START - HOUR)
    ask.stage("head", START - HOUR)
    ask.span_exemplars("head", START - HOUR)
    _delete(site, ask, "hidden", START - 10 * HOUR)
    site.sink.status = lambda request: 503
    for value in 1, 2:  # The second sample travels without its labels.
        remote_write.write_samples(site.client("shop"), [({"__name__": "unsent"}, site.now(), value)])
        second = site.now()
        site.client("shop").await_total("unsent", value, second)
        eventually(lambda second=second: site.now() > second)
    ask.total("shop", "unsent[1h]", second, 3)
    ask.total("configured", "recorded", second, 42)


def await_backup(site):
    """Waits until the log of the backup has all changes, without uploading the tables again."""
    rule_states = site.directory / "backup/objects/rules"
    uploads = len(list(rule_states.iterdir()))
    second = site.now() + 1
    eventually(lambda: len(list(rule_states.iterdir())) >= uploads + 2)  # The next one has states that are older.
    eventually(lambda: seconds_of(site.core.ctl("backup", "list")["periods"][-1]["to"]) > second, every=1)


def leave_backlog(site, ask):
    """Kills the core, and later the edge. Returns a request that the edge has acknowledged."""
    site.core.kill()
    ask.stage("head", START - HOUR)  # The journal still has this, although it was delivered.
    telemetry.send(site.client("shop", site.edge), "outbox", START - 20 * MINUTE)
    ask.stage("outbox", START - 20 * MINUTE)
    site.edge.kill()
    # The restart moves that to the outbox. What follows stays in the journal, because a long window has just begun.
    site.set_clock((site.now() // MINUTE + 1) * MINUTE + 2)
    config = site.edge.config
    site.edge.config = config | {"edge": config["edge"] | {"window": "1m"}}
    site.edge.start()
    traced = site.client("traced", site.edge)
    for name, trace_id, status in ("kept", 1, 2), ("waiting", 2, 0), ("dropped", 3, 0):
        spans = otlp.spans(1, "web", name, site.now() * 10**9, trace_id=trace_id, status=status)
        otlp.send(traced, spans, otlp.PROTOBUF)
    for signal, body in ("logs", otlp.logs_protobuf(1)), ("metrics", otlp.metrics_protobuf(1, START * 10**9)):
        assert otlp.post(traced, body, otlp.PROTOBUF, f"/v1/{signal}").status == 200
    request = telemetry.send(site.client("shop", site.edge), "journal", START - 10 * MINUTE)
    ask.stage("journal", START - 10 * MINUTE)
    site.edge.kill()
    site.edge.config = config
    return request


def _store(site, stage, end):
    telemetry.send(site.client("shop", site.edge), stage, end)
    site.client("shop").await_total(f'increase({CALLS}{{service_name="{stage}"}}[1h])', telemetry.SPANS, end)


def _checkpoint(site):
    assert site.client("operator").post_form("admin/tsdb/checkpoint", {}).status in (200, 204)


def _delete(site, ask, stage, end):
    for selector in f'{{service_name="{stage}", span_name="POST /pay"}}', f'temperature{{job="{stage}"}}':
        assert site.client("shop").post_form("admin/tsdb/delete_series", {"match[]": selector}).status == 204
    ask.total("shop", f'sum(increase({CALLS}{{service_name="{stage}"}}[1h]))', end, telemetry.SPANS - telemetry.STEPS)
    ask.total("shop", f'temperature{{job="{stage}"}}[1h]', end, 0)
