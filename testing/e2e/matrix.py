"""Every route of every port, asked with every kind of key."""
import glob
import os
import re

import grpc_call
import lib
from fleet import ADMIN

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
INVALID = {"none", "wrong", "expired", "revoked"}
VALID = {"other tenant", "write", "read", "delete", "observer", "operator"}
ALL, OBSERVERS, OPERATOR = INVALID | VALID, {"observer", "operator"}, {"operator"}

# The kinds of keys that each route of the query API lets in. All others need an operator key that is not read-only.
API = [
    (ALL, "/ /assets/page.js /health /-/healthy /-/ready"),
    (VALID, "format_query parse_query notifications status/buildinfo status/flags status/page status/walreplay"),
    ({"read"}, "query query_range query_exemplars labels label/job/values series metadata rules alerts alertmanagers slos services causes "
               "status/tsdb status/regions status/rejections /federate"),
    ({"write"}, "write"),
    ({"delete"}, "admin/tsdb/delete_series"),
    (OBSERVERS, "/metrics targets scrape_pools status/config status/runtimeinfo status/cluster status/edges admin/tsdb/exports"),
]  # fmt: skip
# The calls of the enrolment service need no key but a signature, which the calls here lack.
SIGNED = {"Join", "Renew", "RecoverKey", "AcquireLock", "ReportRelease", "FindArchive"}


def api_routes():
    """(method, path) as the routers list them."""
    found = set()
    sources = glob.glob(os.path.join(ROOT, "node", "src", "**", "*.rs"), recursive=True)
    for file in (file for file in sources if not file.endswith("_test.rs")):
        with open(file) as text:
            for path, handlers in re.findall(r'\.route\(\s*"(.*?)",\s*(.*)', text.read().split("#[cfg(test)]\nmod tests")[0]):
                found |= {(method.upper(), path.replace("/assets/{name}", "/assets/page.js").replace("{name}", "job")) for method in re.findall(r"\b(get|post|put)\(", handlers)}
    # The first is on another port, and only `tributary dev` has the second.
    return sorted(found - {("GET", "/health/status"), ("POST", "/-/reload")})


def http_routes(core, edge):
    """(node, port, method, path, the kinds of keys that get in)"""
    for method, path in api_routes():
        allowed = next((kinds for kinds, paths in API if path.removeprefix("/api/v1/") in paths.split()), OPERATOR)
        yield from ((core, port, method, path, allowed) for port in (lib.API, lib.API_ALIAS))
    yield from ((edge, lib.API, "GET", path, OBSERVERS) for path in ("/", "/metrics"))
    for node in (core, edge):
        yield node, lib.SELF_METRICS, "GET", "/metrics", OBSERVERS
        yield node, lib.SPAN_METRICS, "GET", "/metrics", {"read"}
        yield from ((node, lib.OTLP_HTTP, "POST", f"/v1/{signal}", {"write"}) for signal in ("traces", "metrics", "logs"))
        yield from ((node, lib.HEALTH, "GET", path, ALL) for path in ("/", "/health", "/health/status"))


def grpc_routes(core, edge):
    for node in (core, edge):
        yield from ((node, lib.OTLP_GRPC, method, {"write"}) for method in (grpc_call.TRACES, grpc_call.METRICS, grpc_call.LOGS))
        yield node, lib.OTLP_GRPC, "/grpc.health.v1.Health/Check", ALL
    with open(os.path.join(ROOT, "proto", "tributary", "admin", "v1", "admin.proto")) as text:
        for name in re.findall(r"rpc (\w+)\(", text.read()):
            allowed = None if name in SIGNED else {"read"} if name == "Explain" else OBSERVERS if re.match("Status|List|Get", name) else OPERATOR
            yield core, ADMIN, f"/tributary.admin.v1.{'Enrolment' if name in SIGNED else 'Admin'}/{name}", allowed


def expected(node, kind, allowed):
    if allowed is None:
        return 403
    if allowed == ALL:
        return "in"
    if kind in INVALID or (node.role, kind) == ("edge", "operator"):
        return 401
    return "in" if kind in allowed else 403


def check(fleet, keys):
    """Returns the number of cells, and those with a wrong answer. `keys` has a key of each kind, for the tenant `shop`."""
    headers = {kind: {"X-Scope-OrgID": "shop"} | ({"X-API-Key": keys[kind]} if kind != "none" else {}) for kind in sorted(ALL)}
    nodes, tls, cells = (fleet.cores[0], fleet.edges[0]), fleet.tls(), []
    for node, port, method, path, allowed in http_routes(*nodes):
        for kind, own in headers.items():
            status = lib.http_request(node.port(port), method, path, None, own, tls=None if port == lib.HEALTH else tls).status
            found = status if status in (401, 403, 404, 405) or status >= 500 else "in"
            cells.append((f"{node.name} {port} {method} {path}, {kind}", found, expected(node, kind, allowed)))
    calls = [(*route, kind) for route in grpc_routes(*nodes) for kind in headers]
    codes = grpc_call.codes(fleet.authority(), [(f"localhost:{node.port(port)}", method, headers[kind]) for node, port, method, _, kind in calls])
    for (node, port, method, allowed, kind), code in zip(calls, codes):
        found = {"UNAUTHENTICATED": 401, "PERMISSION_DENIED": 403, "UNIMPLEMENTED": 404, "UNAVAILABLE": 503}.get(code, "in")
        cells.append((f"{node.name} {port} {method}, {kind}", found, expected(node, kind, allowed)))
    return len(cells), [f"{what}: {found} instead of {wanted}" for what, found, wanted in cells if found != wanted]
