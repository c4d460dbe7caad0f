"""Senders present a certificate of the user's CA in place of an API key."""

import time

import grpc
import pytest

from testing.harness import otlp, ports, remote_write, write_file
from testing.harness.certificates import Authority, ClientCertificate
from testing.harness.client import CALLS, by_label
from testing.harness.cluster import EXPOSED
from testing.harness.server import quick
from testing.harness.waiting import eventually

SHOP, BILLING = "collector.shop.example.com", "spiffe://example.com/billing/collector"
# The outcomes of OTLP over gRPC, OTLP over HTTP, and remote write.
ACCEPTED = "OK", 200, 204
UNAUTHENTICATED = "UNAUTHENTICATED", 401, 401
FORBIDDEN = "PERMISSION_DENIED", 403, 403
NO_HANDSHAKE = "UNAVAILABLE", None, None


@pytest.fixture(scope="module")
def exposed_config(authority):
    # The link certificate of the edge has the last name.
    return quick(listen=EXPOSED | authority.config({SHOP: "shop", BILLING: "billing", "tributary://edge/eu-1": "shop"}))


@pytest.fixture(scope="module", autouse=True)
def readers(exposed):
    return {tenant: exposed.tenant_clients(tenant)[0] for tenant in ("shop", "billing")}


def send(node, certificate, service="web", headers=None):
    """Sends one span or sample with each protocol, and returns the outcomes."""

    def status(post, *arguments):
        try:
            return post(node.with_headers(headers, certificate.tls(ca_file)), *arguments).status
        except OSError:
            return None

    ca_file, headers, spans = node.cluster.ca_file(), headers or {}, otlp.spans(1, service, "op")
    with grpc.secure_channel(f"localhost:{node.port(ports.OTLP_GRPC)}", certificate.grpc(ca_file)) as channel:
        code, _ = otlp.grpc_call_on(channel, otlp.GRPC_TRACES, otlp.as_protobuf(spans), metadata=list(headers.items()))
    labels = {"__name__": "written", "service_name": service, "node": node.name}
    sample = remote_write.series(labels, [(int(1000 * time.time()), 1)])
    port = ports.API if node.role == "core" else ports.OTLP_HTTP
    return code, status(otlp.post, otlp.as_json(spans)), status(remote_write.post, sample, port)


def test_name_of_a_certificate_decides_the_tenant(exposed, authority, readers):
    for node in (*exposed.cores, *exposed.edges):
        assert send(node, authority.issue(SHOP), "shop") == ACCEPTED
        assert send(node, authority.issue(BILLING), "billing") == ACCEPTED
    for tenant, reader in readers.items():
        for metric, count in (CALLS, 4), ("written", 2):
            found = reader.await_total(f"sum by (service_name) ({metric})", count)
            assert by_label(found, "service_name") == {tenant: count}


def test_other_names_and_other_tenants_are_forbidden(exposed, authority):
    [edge] = exposed.edges
    for name in ("other.example.com", "*.shop.example.com", f"{BILLING}/other"):
        assert send(edge, authority.issue(name, common_name=SHOP)) == FORBIDDEN, name
    assert send(edge, authority.issue(SHOP), headers={"x-scope-orgid": "billing"}) == FORBIDDEN


def test_dns_name_and_uri_do_not_pass_for_each_other(exposed, authority):
    for name, san_type in (SHOP, "URI"), (BILLING, "DNS"):
        assert send(exposed.edges[0], authority.issue(name, san_type=san_type)) == FORBIDDEN, name


def test_only_the_api_key_counts_if_a_request_has_one(exposed, authority, readers):
    [edge], valid = exposed.edges, {"authorization": readers["shop"].headers["Authorization"]}
    assert send(edge, authority.issue(SHOP), headers={"x-api-key": "x" * 40}) == UNAUTHENTICATED
    assert send(edge, authority.issue("other.example.com"), headers=valid) == ACCEPTED


def test_expired_certificate_and_one_of_another_ca_fail_in_the_handshake(exposed, authority, tmp_path):
    expired, foreign = authority.issue(SHOP, days=0), Authority(tmp_path).issue(SHOP)
    for node in (*exposed.cores, *exposed.edges):
        assert send(node, foreign) == NO_HANDSHAKE
        eventually(lambda node=node: send(node, expired) == NO_HANDSHAKE)


def test_link_certificate_is_refused_even_if_the_ca_of_the_cluster_is_listed(exposed, authority, tmp_path):
    [edge] = exposed.edges
    identity = edge.identity()
    file = write_file(tmp_path, "link.pem", identity["credentials"]["link_certificate"])
    of_link = ClientCertificate(file, write_file(tmp_path, "link.key", identity["key"]))
    assert send(edge, of_link) == NO_HANDSHAKE
    edge.stop()
    authority.file.write_text(authority.file.read_text() + exposed.ca_file().read_text())
    edge.start()
    assert send(edge, authority.issue(SHOP)) == ACCEPTED
    assert send(edge, of_link) == UNAUTHENTICATED
