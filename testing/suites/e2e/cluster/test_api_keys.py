"""Each route of each port, asked with each kind of API key; and TLS."""

import base64
import contextlib
import functools
import http.client
import os
import re
import ssl

import grpc
import pytest

from testing.harness import ROOT, otlp, ports, processes, tools
from testing.harness.cluster import EXPOSED
from testing.harness.server import Server
from testing.harness.waiting import eventually

INVALID = {"none", "wrong", "expired", "revoked"}
VALID = {"other tenant", "write", "read", "delete", "observer", "operator"}
ALL, OBSERVERS, OPERATOR, READ = INVALID | VALID, {"observer", "operator"}, {"operator"}, {"read"}

# The kinds of API keys that may use each route of a core's API port. Paths without a leading slash are in /api/v1.
# The list is written by hand, so that it does not share a mistake with the product's own table.
API_ROUTES = [
    (ALL, "GET", "/ /assets/page.js /health /-/healthy /-/ready"),
    (VALID, "GET POST", "format_query parse_query"),
    (VALID, "GET", "notifications status/buildinfo status/flags status/page status/walreplay"),
    (READ, "GET POST", "query query_range query_exemplars labels series"),
    (READ, "GET", "label/job/values metadata rules alerts alertmanagers slos services causes heatmap /federate"),
    (READ, "GET", "incidents status/tsdb status/regions status/rejections status/slow_queries"),
    (READ, "GET", "status/cardinality status/templates"),
    ({"write"}, "POST", "write push"),
    ({"delete"}, "POST PUT", "admin/tsdb/delete_series"),
    (OBSERVERS, "GET", "/metrics targets scrape_pools"),
    (OBSERVERS, "GET", "status/config status/runtimeinfo status/cluster status/edges"),
    (OPERATOR, "POST", "admin/tsdb/checkpoint admin/tsdb/scrub"),
]
GRPC_STATUS = {"UNAUTHENTICATED": 401, "PERMISSION_DENIED": 403, "UNIMPLEMENTED": 404, "UNAVAILABLE": 503}


@pytest.fixture(scope="module")
def keys(exposed):
    """One API key of each kind. Those of a tenant are for `shop`."""
    exposed.apply_tenant("shop")
    exposed.apply_tenant("other")
    every_scope = "--scope=write,read,delete"
    keys = {
        scope: exposed.create_key(scope, "--tenant=shop", "--scope", scope) for scope in ("write", "read", "delete")
    }
    keys |= {
        "wrong": "x" * 40,
        "expired": exposed.create_key("expired", "--tenant=shop", every_scope, "--ttl=1s"),
        "revoked": exposed.create_key("revoked", "--tenant=shop", every_scope),
        "other tenant": exposed.create_key("other", "--tenant=other", every_scope),
        "observer": exposed.create_key("observer", "--operator", "--read-only"),
        "operator": exposed.create_key("second-operator", "--operator"),
    }
    exposed.cores[0].ctl("key", "revoke", "revoked")
    exposed.await_tenant_registry()
    eventually(lambda: otlp.post(exposed.edges[0].with_key(keys["expired"], exposed.tls()), b"{}").status == 401)
    return keys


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
        yield from ((node, ports.HEALTH, "GET", path, ALL) for path in ("/", "/health", "/health/status"))


def grpc_routes(core, edge):
    for node in (core, edge):
        for method in (otlp.GRPC_TRACES, otlp.GRPC_METRICS, otlp.GRPC_LOGS):
            yield node, ports.OTLP_GRPC, method, {"write"}
        yield node, ports.OTLP_GRPC, "/grpc.health.v1.Health/Check", ALL
    proto = (ROOT / "proto/admin/tributary/admin/v1/admin.proto").read_text()
    for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", proto, re.M | re.S):
        for name in re.findall(r"rpc (\w+)\(", body):
            allowed = READ if name == "Explain" else OBSERVERS if re.match("Status|List|Get", name) else OPERATOR
            # The registration service needs a signature instead of an API key, and these calls have none.
            yield core, ports.ADMIN, f"/tributary.admin.v1.{service}/{name}", allowed if service == "Admin" else None


def headers(keys, kind):
    return {"x-scope-orgid": "shop"} | ({} if kind == "none" else {"x-api-key": keys[kind]})


def expected(node, kind, allowed):
    if allowed is None:
        return 403
    if allowed != ALL and (kind in INVALID or (node.role, kind) == ("edge", "operator")):
        return 401
    return "admitted" if kind in allowed else 403


def test_list_of_routes_has_all_that_are_documented():
    documented = set(re.findall(r"/api/v1/[\w/{}]*[\w}](?![\w/])", (ROOT / "docs/reference/routes.md").read_text()))
    assert documented and {re.sub(r"\{\w+\}", "job", path) for path in documented} <= {
        path for _, path, _ in api_routes()
    }


def test_each_http_route_admits_exactly_the_keys_that_it_should(exposed, keys):
    @functools.cache  # A TLS handshake for each of the 1,400 requests would take most of the time.
    def connect(port, has_tls):
        if has_tls:
            return http.client.HTTPSConnection("127.0.0.1", port, context=exposed.tls())
        return http.client.HTTPConnection("127.0.0.1", port)

    wrong = []
    for node, port, method, path, allowed in http_routes(*exposed.cores, *exposed.edges):
        for kind in ALL:
            connection = connect(node.port(port), port != ports.HEALTH)
            connection.request(method, path, headers=headers(keys, kind))
            with connection.getresponse() as response:
                status, _ = response.status, response.read()
            found = status if status in (401, 403, 404, 405) or status >= 500 else "admitted"
            if found != expected(node, kind, allowed):
                wrong.append(f"{node.name}:{port} {method} {path} with the key '{kind}': {found}")
    assert not wrong, "\n".join(wrong)


def test_each_grpc_method_admits_exactly_the_keys_that_it_should(exposed, keys):
    credentials, wrong = grpc.ssl_channel_credentials(exposed.ca_file().read_bytes()), []
    for node, port, method, allowed in grpc_routes(*exposed.cores, *exposed.edges):
        with grpc.secure_channel(f"localhost:{node.port(port)}", credentials) as channel:
            for kind in ALL:
                code, _ = otlp.grpc_call_on(channel, method, b"", metadata=list(headers(keys, kind).items()))
                if GRPC_STATUS.get(code, "admitted") != expected(node, kind, allowed):
                    wrong.append(f"{node.name}:{port} {method} with the key '{kind}': {code}")
    assert not wrong, "\n".join(wrong)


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
    edge.config["listen"] = {"address": EXPOSED["address"], "tls": {"certificate": certificate, "key": key}}
    exposed.start(edge)
    assert is_trusted()
    tools.self_signed_certificate(edge.directory)
    eventually(is_trusted, every=0.5)
