"""Each route of each port, asked with each kind of credential; and TLS."""

import base64
import contextlib
import functools
import http.client
import os
import re
import ssl
import time

import grpc
import pytest

from testing.harness import ROOT, otlp, ports, processes, tools
from testing.harness.cluster import EXPOSED
from testing.harness.issuer import cookie
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

INVALID = {"none", "wrong", "expired", "revoked"}
VALID = {"other tenant", "write", "read", "delete", "rules", "observer", "operator", "own list", "foreign list"}
ALL, OBSERVERS, OPERATOR, READ = INVALID | VALID, {"observer", "operator"}, {"operator"}, {"read"}
# The two lists name two tenants. The API key of the first has all scopes for both, and the other reads only one.
READ_TENANTS = {"read", "own list"}
READ_RULES, CHANGE_RULES = {"read", "rules", *OBSERVERS}, {"rules", *OPERATOR}
RULERS = "/prometheus/config/v1/rules", "/config/v1/rules", "/api/prom/rules"

# Each kind of token and session, with the kind of API key that it equals on the ports that accept users.
USERS = {
    "token to read": "read",
    "token to write": "write",
    "token of an observer": "observer",
    "token of another tenant": "other tenant",
    "token with own list": "own list",
    "token with foreign list": "foreign list",
    "token without a known group": "wrong",
    "token for another audience": "wrong",
    "token of another issuer": "wrong",
    "expired token": "wrong",
    "unsigned token": "wrong",
    "forged token": "wrong",
    "session to delete": "delete",
    "session of an operator": "operator",
    "ended session": "wrong",
    "cookie": "read",
    "cookie from another site": "none",
}
# The kind of API key that each client certificate acts as, on the routes that need the scope `write`.
CERTIFICATES = {"mapped certificate": "write", "unmapped certificate": "other tenant"}
KINDS = [*sorted(ALL), *USERS, *CERTIFICATES]

# The kinds of API keys that may use each route of a core's API port. Paths without a leading slash are in /api/v1.
# The list is written by hand, so that it does not share a mistake with the product's own table.
API_ROUTES = [
    (ALL, "GET", "/ /assets/page.js /health /-/healthy /-/ready /auth/session /auth/login"),
    (VALID, "GET POST", "format_query parse_query"),
    (VALID, "GET", "notifications status/buildinfo status/flags status/web_ui status/walreplay"),
    (READ_TENANTS, "GET POST", "query query_range query_exemplars labels series"),
    (READ_TENANTS, "GET", "label/job/values metadata /federate"),
    (READ, "GET", "rules alerts alertmanagers slos services causes heatmap"),
    (READ, "GET", "incidents status/tsdb status/regions status/rejections status/slow_queries"),
    (READ, "GET", "status/cardinality status/templates"),
    ({"write"}, "POST", "write push"),
    ({"delete"}, "POST PUT", "admin/tsdb/delete_series"),
    (OBSERVERS, "GET", "/metrics targets scrape_pools audit"),
    (OBSERVERS, "GET", "status/config status/runtimeinfo status/cluster status/edges"),
    (OPERATOR, "POST", "admin/tsdb/checkpoint admin/tsdb/scrub"),
    (READ_RULES, "GET", " ".join(RULERS)),
    # The empty body is refused, and so is a change of a built-in file.
    (CHANGE_RULES, "POST DELETE", " ".join(f"{ruler}/built-in%2Fslo" for ruler in RULERS)),
    (CHANGE_RULES, "DELETE", " ".join(f"{ruler}/built-in%2Fslo/group" for ruler in RULERS)),
]
# These routes take no other credential than a cookie. The first needs that of a sign-in that is under way.
COOKIE_ROUTES = {"/auth/callback": "GET", "/auth/refresh": "POST", "/auth/logout": "POST"}
METHODS_OF_TENANTS = {
    **dict.fromkeys(("Explain", "PlanQuery"), READ),
    **dict.fromkeys(("ListRules", "GetRuleFile", "GetObjectives"), READ_RULES),
    **dict.fromkeys(("ApplyRules", "DeleteRules", "ApplyObjectives"), CHANGE_RULES),
}
GRPC_STATUS = {"UNAUTHENTICATED": 401, "PERMISSION_DENIED": 403, "UNIMPLEMENTED": 404, "UNAVAILABLE": 503}


@pytest.fixture(scope="module")
def exposed_config(authority, issuer):
    scopes = ["write", "read", "delete"]
    groups = {scope: {"tenants": ["shop"], "scopes": [scope]} for scope in scopes} | {
        "other": {"tenants": ["other"], "scopes": scopes},
        "both": {"tenants": ["shop", "other"], "scopes": scopes},
        "observer": {"operator": "read_only"},
        "operator": {"operator": "full"},
    }
    return quick(listen=EXPOSED | authority.config({"mapped.example.com": "shop"}), **issuer.config(groups))


@pytest.fixture(scope="module")
def keys(exposed):
    """One API key of each kind. Those of a tenant are for `shop`."""
    exposed.apply_tenant("shop")
    exposed.apply_tenant("other")
    every_scope = "--scope=write,read,delete,rules"
    keys = {
        scope: exposed.create_key(scope, "--tenant=shop", "--scope", scope)
        for scope in ("write", "read", "delete", "rules")
    }
    keys |= {
        "wrong": "x" * 40,
        "expired": exposed.create_key("expired", "--tenant=shop", every_scope, "--ttl=1s"),
        "revoked": exposed.create_key("revoked", "--tenant=shop", every_scope),
        "other tenant": exposed.create_key("other", "--tenant=other", every_scope),
        "own list": exposed.create_key("both", "--tenant=shop,other", every_scope),
        "foreign list": keys["read"],
        "observer": exposed.create_key("observer", "--operator", "--read-only"),
        "operator": exposed.create_key("second-operator", "--operator"),
    }
    exposed.cores[0].ctl("key", "revoke", "revoked")
    exposed.await_tenant_registry()
    eventually(lambda: otlp.post(exposed.edges[0].with_key(keys["expired"], exposed.tls()), b"{}").status == 401)
    return keys


@pytest.fixture(scope="module")
def certificates(authority):
    return {kind: authority.issue(f"{kind.split()[0]}.example.com") for kind in CERTIFICATES}


@pytest.fixture(scope="module")
def headers(exposed, keys, issuer):
    """The headers of a request with each kind of credential."""
    core = exposed.cores[0].with_headers({}, exposed.tls())
    bearers = {
        "token to read": issuer.token("read"),
        "token to write": issuer.token("write"),
        "token of an observer": issuer.token("observer"),
        "token of another tenant": issuer.token("other"),
        "token with own list": issuer.token("both"),
        "token with foreign list": issuer.token("read"),
        "token without a known group": issuer.token("unknown"),
        "token for another audience": issuer.token("both", aud="wiki"),
        "token of another issuer": issuer.token("both", iss="https://example.com"),
        "expired token": issuer.token("both", exp=int(time.time()) - 1),
        "unsigned token": issuer.token("both", algorithm="none"),
        "forged token": issuer.token("both").rpartition(".")[0] + "." + issuer.token("read").rpartition(".")[2],
        "session to delete": issuer.sign_in(core, "delete"),
        "session of an operator": issuer.sign_in(core, "operator"),
        "ended session": issuer.sign_in(core, "both", sub="signed-out"),
    }
    assert core.request(ports.API, "POST", "/auth/logout", headers=cookie(bearers["ended session"])).status == 204
    sent = {kind: {"x-api-key": key} for kind, key in keys.items()}
    sent |= {kind: {"authorization": f"Bearer {bearer}"} for kind, bearer in bearers.items()}
    sent |= {kind: {} for kind in ("none", *CERTIFICATES)}
    sent["cookie"] = cookie(issuer.sign_in(core, "read"))
    sent["cookie from another site"] = {"cookie": sent["cookie"]["cookie"]}
    return {kind: sent[kind] | {"x-scope-orgid": "shop|other" if "list" in kind else "shop"} for kind in KINDS}


def api_routes():
    for allowed, methods, paths in API_ROUTES:
        for path in paths.split():
            yield from ((method, path if path[0] == "/" else f"/api/v1/{path}", allowed) for method in methods.split())


def http_routes(core, edge):
    yield from ((core, port, *route) for route in api_routes() for port in (ports.API, ports.API_ALIAS))
    yield from ((edge, ports.API, "GET", path, OBSERVERS) for path in ("/", "/metrics"))
    for node in (core, edge):
        yield node, ports.SELF_METRICS, "GET", "/metrics", OBSERVERS
        yield node, ports.SPAN_METRICS, "GET", "/metrics", READ
        yield from ((node, ports.OTLP_HTTP, "POST", f"/v1/{name}", {"write"}) for name in ("traces", "metrics", "logs"))
        yield from ((node, ports.OTLP_HTTP, "POST", f"/api/v1/{path}", {"write"}) for path in ("write", "push"))
        yield from ((node, ports.HEALTH, "GET", path, ALL) for path in ("/", "/health", "/health/status"))


def grpc_routes(core, edge):
    for node in (core, edge):
        for method in (otlp.GRPC_TRACES, otlp.GRPC_METRICS, otlp.GRPC_LOGS):
            yield node, ports.OTLP_GRPC, method, {"write"}
        yield node, ports.OTLP_GRPC, "/grpc.health.v1.Health/Check", ALL
    proto = (ROOT / "proto/admin/tributary/admin/v1/admin.proto").read_text()
    for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", proto, re.M | re.S):
        for name in re.findall(r"rpc (\w+)\(", body):
            allowed = OBSERVERS if re.match("Status|List|Get", name) else OPERATOR
            allowed = METHODS_OF_TENANTS.get(name, allowed)
            if service != "Admin":
                # All but these two need a signature, a flow or a session in the message, and these calls have none.
                allowed = ALL if name in ("Begin", "Logout") else None
            yield core, ports.ADMIN, f"/tributary.admin.v1.{service}/{name}", allowed


def expected(node, port, kind, allowed):
    if allowed is None:
        return 403
    if kind in USERS:
        kind = USERS[kind] if node.role == "core" and port not in (ports.OTLP_GRPC, ports.OTLP_HTTP) else "wrong"
    if kind in CERTIFICATES:
        kind = CERTIFICATES[kind] if allowed == {"write"} else "none"
    if allowed != ALL and (kind in INVALID or (node.role, kind) == ("edge", "operator")):
        return 401
    return "admitted" if kind in allowed else 403


def test_list_of_routes_has_all_that_are_documented():
    page = (ROOT / "docs/reference/routes.md").read_text()
    documented = set(re.findall(r"/(?:api/v1|auth)/[\w/{}]*[\w}](?![\w/])", page))
    listed = {path for _, path, _ in api_routes()} | COOKIE_ROUTES.keys()
    assert documented and {re.sub(r"\{\w+\}", "job", path) for path in documented} <= listed


def test_each_http_route_admits_exactly_the_credentials_that_it_should(exposed, headers, certificates):
    @functools.cache  # A TLS handshake for each of the thousands of requests would take most of the time.
    def connect(port, has_tls, certificate):
        if has_tls:
            context = certificate.tls(exposed.ca_file()) if certificate else exposed.tls()
            return http.client.HTTPSConnection("127.0.0.1", port, context=context)
        return http.client.HTTPConnection("127.0.0.1", port)

    wrong = []
    for node, port, method, path, allowed in http_routes(*exposed.cores, *exposed.edges):
        for kind in KINDS:
            connection = connect(node.port(port), port != ports.HEALTH, certificates.get(kind))
            connection.request(method, path, headers=headers[kind])
            with connection.getresponse() as response:
                status, _ = response.status, response.read()
            found = status if status in (401, 403, 404, 405) or status >= 500 else "admitted"
            if found != expected(node, port, kind, allowed):
                wrong.append(f"{node.name}:{port} {method} {path} with '{kind}': {found}")
    assert not wrong, "\n".join(wrong)


def test_each_grpc_method_admits_exactly_the_credentials_that_it_should(exposed, headers, certificates):
    @functools.cache
    def connect(port, certificate):
        ca_file = exposed.ca_file()
        tls = certificate.grpc(ca_file) if certificate else grpc.ssl_channel_credentials(ca_file.read_bytes())
        return channels.enter_context(grpc.secure_channel(f"localhost:{port}", tls))

    wrong = []
    with contextlib.ExitStack() as channels:
        for node, port, method, allowed in grpc_routes(*exposed.cores, *exposed.edges):
            # A rotation would end the sessions, so that method gets a message that cannot be decoded.
            name = method.rsplit("/")[-1]
            message = b"\xff" if name == "RotateCa" else b"\n\x04shop" if name in METHODS_OF_TENANTS else b""
            for kind in KINDS:
                channel = connect(node.port(port), certificates.get(kind))
                code, _ = otlp.grpc_call_on(channel, method, message, metadata=list(headers[kind].items()))
                if GRPC_STATUS.get(code, "admitted") != expected(node, port, kind, allowed):
                    wrong.append(f"{node.name}:{port} {method} with '{kind}': {code}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("path, method", COOKIE_ROUTES.items())
def test_only_its_cookie_begins_refreshes_or_ends_a_session(exposed, headers, issuer, path, method):
    core = exposed.cores[0].with_headers({}, exposed.tls())
    headers = headers | {"cookie": cookie(issuer.sign_in(core, "read", sub="leaving"))}
    found = {kind: core.request(ports.API, method, path, headers=sent).status for kind, sent in headers.items()}
    assert found == dict.fromkeys(KINDS, 401) | {"cookie": 401 if path == "/auth/callback" else 204}


def test_explain_does_not_tell_a_tenant_which_others_exist(exposed, keys):
    tls = grpc.ssl_channel_credentials(exposed.ca_file().read_bytes())
    with grpc.secure_channel(f"localhost:{exposed.cores[0].port(ports.ADMIN)}", tls) as channel:
        existing, missing = (
            otlp.grpc_call_on(
                channel, "/tributary.admin.v1.Admin/Explain", message, metadata=[("x-api-key", keys["read"])]
            )
            for message in (b"\n\x05other", b"\n\x07missing")
        )
    assert existing[0] == "PERMISSION_DENIED" and missing == existing


def test_logout_token_is_no_credential(exposed, issuer):
    for token_type, status in ("application/at+JWT", 200), ("logout+jwt", 401):
        user = exposed.cores[0].with_key(issuer.token("read", token_type=token_type), exposed.tls())
        assert user.request(ports.API, "GET", "/api/v1/labels").status == status, token_type


def test_key_is_accepted_in_each_form_of_the_authorization_header(exposed, keys):
    key, edge = keys["write"], exposed.edges[0].with_key("", exposed.tls())
    for value in (f"Bearer {key}", f"Api-Key {key}", "Basic " + base64.b64encode(f"anybody:{key}".encode()).decode()):
        assert otlp.post(edge, b"{}", Authorization=value).status == 200


@pytest.mark.parametrize("port", [ports.OTLP_HTTP, ports.API])
def test_client_without_tls_is_told_to_use_it(exposed, port):
    reply = exposed.cores[0].request(port, "GET", "/")
    assert reply.status == 400 and b"TLS" in reply.body


def test_node_finds_its_own_ports_up_although_they_require_keys(exposed, keys):
    observer = exposed.cores[0].with_key(keys["observer"], exposed.tls())
    eventually(lambda: set(observer.query("up").values()) == {1}, every=1)


def test_token_lets_only_one_edge_join(exposed, tmp_path):
    join = f"--join=localhost:{exposed.cores[0].port(ports.ADMIN)}"
    with Server(tmp_path, join, role="edge") as second:
        token = {"TRIBUTARY_TOKEN": (exposed.edges[0].directory / "token").read_text()}
        done = processes.run(second.command(), fails=True, env=os.environ | token)
    assert done.returncode == 1 and "used up" in done.stderr


def test_lost_operator_key_is_replaced_on_the_machine_of_a_core(exposed):
    [core] = exposed.cores
    core.ctl("key", "recover")
    assert "unknown or was revoked" in core.ctl_refusal("status")
    exposed.key_file = core.data / "operator.key"
    core.ctl("status")


def test_certificate_from_files_is_used_and_read_again_when_it_changes(exposed):
    def is_trusted():
        with contextlib.suppress(ssl.SSLError):
            return otlp.post(edge.with_key("", ssl.create_default_context(cafile=certificate)), b"{}").status == 401

    [edge] = exposed.edges
    certificate, key = tools.self_signed_certificate(edge.directory)
    edge.stop()
    edge.config["listen"] = {"address": EXPOSED["address"], "tls": {"cert_file": certificate, "key_file": key}}
    exposed.start(edge)
    assert is_trusted()
    tools.self_signed_certificate(edge.directory)
    eventually(is_trusted, every=0.5)
