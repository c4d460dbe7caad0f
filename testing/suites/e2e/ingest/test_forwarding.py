"""Forwarding over real connections. The crate `forward` and the simulator test the queue and the edits."""

import gzip
import re
import ssl

import grpc

from testing.harness import ROOT, otlp, ports, tools, write_file
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import Server, quick
from testing.harness.sink import Sink
from testing.harness.waiting import eventually


def problem(node):
    return node.request(ports.HEALTH, "GET", "/health/status").json()["components"]["forwarding"].get("error", "")


def test_each_encoding_reaches_another_node_over_grpc_in_messages_that_it_accepts(tmp_path):
    with Server(tmp_path / "next", config=quick(receivers={"max_request_size": "64KiB"})) as far:
        destination = {"endpoint": f"http://127.0.0.1:{far.port(ports.OTLP_GRPC)}", "max_request_size": "64KiB"}
        with Server(tmp_path / "first", config=quick(destinations={"next": destination})) as near:
            near.start()
            otlp.send(near, otlp.spans(1, "shop", "json"))
            otlp.send(near, otlp.spans(3000, "shop", "large"), otlp.PROTOBUF)
            compressed = otlp.as_protobuf(otlp.spans(20, "shop", "gzip"))
            for _ in ("first", "retry"):
                assert otlp.grpc_call(near, otlp.GRPC_TRACES, compressed, compression=grpc.Compression.Gzip)[0] == "OK"
            members = b"".join(gzip.compress(otlp.as_protobuf(otlp.spans(200, "shop", "member"))) for _ in range(2))
            assert otlp.post(near, members, otlp.PROTOBUF, **{"Content-Encoding": "gzip"}).status == 200
            eventually(lambda: "cannot connect" in problem(near))

            near.kill()
            far.start()
            near.start()
            for node in (near, far):
                node.await_total(f'sum({CALLS}{{service_name="shop"}})', 3421)
            assert far.counters("^tributary_edge_requests_duplicate_total$") == 0 and not problem(near)


def test_data_waits_for_a_corrected_secret_and_then_arrives_byte_for_byte(tmp_path):
    certificate, key = tools.self_signed_certificate(tmp_path)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificate)
    tls.load_cert_chain(certificate, key)
    tls.verify_mode = ssl.CERT_REQUIRED
    with Sink(tls) as sink, Server(tmp_path, config=quick()) as node:
        sink.status = lambda request: 200 if request.headers["Authorization"] == "Bearer right" else 401
        node.start()
        logs = gzip.compress(otlp.logs_protobuf(3))

        def send():
            return otlp.partial_success(
                otlp.post(node, logs, otlp.PROTOBUF, "/v1/logs", **{"Content-Encoding": "gzip"})
            )

        assert send()[0] == 3
        secret = write_file(tmp_path, "secret", "wrong\n")
        destination = {
            "endpoint": f"{sink.url}/otlp",
            "protocol": "http",
            "signals": ["logs"],
            "headers": {"Authorization": f"Bearer ${{file:{secret}}}", "X-Scope-OrgID": "${tenant}"},
            "tls": {"ca_file": certificate, "cert_file": certificate, "key_file": key},
        }
        write_file(tmp_path, "config.yaml", quick(destinations={"logs": destination}))
        eventually(lambda: send() == (0, ""))
        eventually(lambda: "401 Unauthorized" in problem(node) and "check its headers" in problem(node))

        secret.write_text("right\n")
        [(path, headers, body)] = eventually(lambda: sink.requests)
        assert (path, headers["X-Scope-OrgID"], headers["Content-Encoding"], body) == (
            "/otlp/v1/logs",
            "default",
            "gzip",
            logs,
        )

        write_file(tmp_path, "config.yaml", quick(destinations={"logs": {"endpoint": "nowhere"}}))
        eventually(lambda: "invalid" in problem(node) and "destinations.logs.endpoint" in node.log.read_text())
        assert send() == (0, "")
        eventually(lambda: len(sink.requests) == 2)


def test_an_error_or_an_exemplar_on_a_core_releases_the_spans_that_wait_on_an_edge(tmp_path):
    with Sink() as sink:
        destinations = {"sink": {"endpoint": sink.url, "protocol": "http", "sampled": True}}
        with Cluster(tmp_path, "a", **quick(destinations=destinations)) as cluster:
            [core], edge = cluster.cores, cluster.add_edge("eu")
            edge.config |= {"destinations": destinations}
            cluster.start()
            cluster.apply_tenant("default", tail_sampling={"policies": [{"errors": True, "keep": "100%"}]})
            cluster.await_tenant_registry()
            # A span without a duration is never an exemplar.
            for node, trace, duration_ns, status in [
                (edge, 1, 0, 0),
                (edge, 2, 0, 0),
                (edge, 3, 0, 0),
                (core, 2, 0, 2),
                (core, 3, 9, 0),
            ]:
                spans = otlp.spans(1, "shop", "step", trace_id=trace, duration_ns=duration_ns, status=status)
                otlp.send(node, spans, otlp.PROTOBUF)
            eventually(lambda: len(sink.spans()) >= 4)
            arrived = sorted((span.trace_id[-1], span.trace_state) for span in sink.spans())
            assert arrived == [(2, "ot=th:0")] * 2 + [(3, "")] * 2


def test_the_masks_of_the_guide_apply_to_a_span_that_fits_into_a_message_only_when_it_is_truncated(tmp_path):
    example = re.search(r"```yaml\n(.*?)```", (ROOT / "docs/guides/masking.md").read_text(), re.S)[1]
    with Sink() as sink, Server(tmp_path, config=quick()) as node:
        node.start()
        example = example.replace('"https://otlp.example.com"', f'"{sink.url}"\n    max_request_size: 64KiB')
        write_file(tmp_path, "config.yaml", example)
        eventually(lambda: "the destinations have changed" in node.log.read_text())
        prompt = "Refund 4111 1111 1111 1111 and tell ann@example.com"
        attributes = {"gen_ai.prompt": prompt + " ü" * 100_000, "header": "bearer abc", "password": "two\nlines"}
        body = otlp.as_json(otlp.spans(1, "shop", "mail to ann@example.com"), attributes)
        assert otlp.post(node, body, otlp.JSON).status == 200

        [span] = eventually(sink.spans)
        masked = ("Refund **** and tell [email]" + " ü" * 100_000).encode()[: 16 << 10].decode(errors="ignore")
        assert span.name == "mail to [email]"
        assert [attribute.value.string_value for attribute in span.attributes] == [masked, "Bearer ****", "****"]
