"""A core and an edge beyond loopback: keys, TLS, and the limits and rules of tenants."""
import base64
import os
import ssl
import subprocess
import time

import lib
import matrix
import otlp
from fleet import EXPOSED, Fleet

ANSWERS = [
    "/api/v1/query?query={__name__!=''}", "/api/v1/query_range?query={__name__!=''}&TIMES&step=5",
    "/api/v1/series?match[]={__name__!=''}", "/api/v1/label/span_name/values", "/api/v1/label/region/values", "/api/v1/labels",
    "/api/v1/query_exemplars?query={__name__!=''}", "/api/v1/status/tsdb", "/api/v1/status/regions", "/api/v1/metadata",
    "/federate?match[]={__name__!=''}",
]  # fmt: skip


def walk(report, directory):
    with Fleet(directory, "a", store={"shards": 4}, listen=EXPOSED | {"names": ["localhost"]}, edge={"window": "1s", "grace": "0s"}) as fleet:
        fleet.start(fleet.cores[0], fleet.add_edge("eu-1", window="1s", grace="0s"))
        check_keys(report, fleet)
        check_tenants(report, fleet)
        check_own_certificate(report, fleet)


def clients(fleet, tenant, **fields):
    """Makes a tenant, and returns the core and the edge as its clients see them."""
    fleet.apply_tenant(tenant, **fields)
    key = fleet.create_key(tenant, "--tenant", tenant, "--scope", "write,read,delete")
    return [node.with_key(key, fleet.tls()) for node in (fleet.cores[0], fleet.edges[0])]


def await_count(core, selector, count):
    return lib.eventually(30, lambda: lib.counted(core, lib.CALLS + selector, count), every=0.2)


def check_keys(report, fleet):
    [core], [edge], tls = fleet.cores, fleet.edges, fleet.tls()
    with report.check("each route lets in exactly the keys that it should") as note:
        fleet.apply_tenant("shop"), fleet.apply_tenant("other")
        every_scope = "--scope", "write,read,delete"
        keys = {scope: fleet.create_key(scope, "--tenant", "shop", "--scope", scope) for scope in ("write", "read", "delete")} | {
            "wrong": "x" * 40,
            "expired": fleet.create_key("expired", "--tenant", "shop", *every_scope, "--ttl", "1s"),
            "revoked": fleet.create_key("revoked", "--tenant", "shop", *every_scope),
            "other tenant": fleet.create_key("other", "--tenant", "other", *every_scope),
            "observer": fleet.create_key("observer", "--operator", "--read-only"),
            "operator": fleet.create_key("second-operator", "--operator"),
        }
        assert core.ctl("key", "revoke", "revoked")["behind"] == []
        lib.eventually(5, lambda: otlp.post(edge.with_key(keys["expired"], tls), b"{}").status == 401 or None)
        cells, wrong = matrix.check(fleet, keys)
        note.say(f"{cells} cells")
        assert not wrong, "\n".join(wrong)

    with report.check("a key is accepted in each of the usual headers"):
        key = keys["write"]
        basic = base64.b64encode(f"anybody:{key}".encode()).decode()
        for authorization in (f"Bearer {key}", f"Api-Key {key}", f"Basic {basic}"):
            assert otlp.post(edge.with_key("", tls), b"{}", Authorization=authorization).status == 200, authorization

    with report.check("a client without TLS is told so, and the prober still finds all ports up"):
        for port in (lib.OTLP_HTTP, lib.API):
            reply = core.request(port, "GET", "/")
            assert reply.status == 400 and b"TLS" in reply.body, reply
        up = lib.eventually(30, lambda: core.with_key(keys["observer"], tls).query("up") or None, every=0.5)
        assert set(up.values()) == {1}, up

    with report.check("a token enrols one edge, and a lost operator key is replaced on a core's machine"):
        with open(os.path.join(edge.directory, "token")) as token:
            second = subprocess.run([fleet.binary, "edge", "--data", edge.data + "2", "--port-offset", str(edge.offset + 20), *edge.flags[2:4]],
                                    env=os.environ | {"TRIBUTARY_TOKEN": token.read()}, capture_output=True, text=True, timeout=30)  # fmt: skip
        assert second.returncode == 1 and "used up" in second.stderr, second.stderr
        core.ctl("key", "recover")
        assert "unknown or was revoked" in core.refusal("status")
        fleet.key_flags = "--key-file", os.path.join(core.data, "operator.key")
        core.ctl("status")


def check_tenants(report, fleet):
    with report.check("nothing of one tenant appears in an answer to another, and its deletes stay its own"):
        (bank, bank_edge), (zoo, zoo_edge) = clients(fleet, "bank"), clients(fleet, "zoo")
        otlp.send(bank, otlp.spans(3, "web", "GET /") + otlp.spans(1, "web", "only-of-bank"))
        otlp.send(zoo_edge, otlp.spans(5, "web", "GET /") + otlp.spans(1, "web", "only-of-zoo"))
        await_count(bank, "", 4), await_count(zoo, "", 6)
        for core, edge, own, foreign in ((bank, bank_edge, b"only-of-bank", (b"zoo", b"eu-1")), (zoo, zoo_edge, b"only-of-zoo", (b"bank",))):
            times = f"start={time.time() - 60}&end={time.time()}"
            replies = [core.request(lib.API, "GET", path.replace("TIMES", times)) for path in ANSWERS]
            replies += [node.request(lib.SPAN_METRICS, "GET", "/metrics") for node in (core, edge)]
            assert sum(own in reply.body for reply in replies) >= 6
            for reply in replies:
                assert reply.status == 200 and not any(word in reply.body for word in (*foreign, b"tributary_")), reply
        assert bank.request(lib.API, "POST", "/api/v1/admin/tsdb/delete_series?match[]={service_name='web'}").status == 204
        await_count(bank, "", 0), await_count(zoo, "", 6)

    with report.check("above its rate a tenant is told when to try again, and nothing of that request counts"):
        core, edge = clients(fleet, "slow", limits={"spans_per_second": 10})
        replies = [otlp.post(edge, otlp.as_json(otlp.spans(60, "web", "op"))) for _ in range(6)]
        assert replies[0].status == 200 and replies[-1].status == 429 and int(replies[-1].headers["retry-after"]) >= 1, replies[-1]
        await_count(core, "", 60 * sum(reply.status == 200 for reply in replies))

    with report.check("rules rename spans and leave some out, without a restart"):
        core, edge = clients(fleet, "ruled")
        batch = lambda: [span for name in ("order 1", "order 22", "GET /healthz") for span in otlp.spans(1, "web", name)]  # noqa: E731
        otlp.send(edge, batch())
        fleet.apply_tenant("ruled", metrics={"rename": [{"from": r"order \d+", "to": "order"}], "leave_out": [{"span_name": "GET /healthz"}]})
        otlp.send(edge, batch())
        found = {dict(labels)["span_name"]: count for labels, count in await_count(core, "", 5).items()}
        assert found == {"order 1": 1, "order 22": 1, "GET /healthz": 1, "order": 2}, found

    with report.check("beyond its limit of groups, the errors of each service of a tenant stay exact"):
        core, edge = clients(fleet, "wide", limits={"groups": 10})
        otlp.send(edge, [span for number in range(30) for span in otlp.spans(1, "web", f"op-{number}", status=2 * (number % 2))])
        overflow = await_count(core, "", 30) and core.query(lib.CALLS + '{otel_metric_overflow="true"}')
        assert lib.total(overflow) == 20, overflow
        await_count(core, '{service_name="web",status_code="STATUS_CODE_ERROR"}', 15)


def check_own_certificate(report, fleet):
    with report.check("a certificate from files is used, and read again when it changes"):
        edge = fleet.edges[0]
        files = {name: os.path.join(edge.directory, f"{name}.pem") for name in ("certificate", "key")}

        def issue():
            subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=edge", "-addext", "subjectAltName=IP:127.0.0.1",
                            "-out", files["certificate"], "-keyout", files["key"]], check=True, capture_output=True)  # fmt: skip

        def is_trusted():
            try:
                return otlp.post(edge.with_key("", ssl.create_default_context(cafile=files["certificate"])), b"{}").status == 401
            except ssl.SSLError:
                return None

        issue()
        edge.stop()
        edge.config["listen"] = EXPOSED | {"tls": files}
        fleet.start(edge)
        assert is_trusted()
        issue()
        assert lib.eventually(15, is_trusted, every=0.5)
