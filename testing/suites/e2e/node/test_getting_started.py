"""Runs what a new user types, with the default configuration. Only the ports in the commands are changed."""

import datetime
import json
import math
import os
import re
import time
from pathlib import Path

import pytest
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter as GrpcExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter as HttpExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from testing.harness import ROOT, ports, processes, tools
from testing.harness.client import CALLS, LATENCY, by_label, http_request
from testing.harness.server import Server, quick
from testing.harness.waiting import DEADLINE_SECONDS, eventually

OTEL_CLI = "otel-cli span --service keys --name cli --endpoint http://localhost:4318/v1/traces --protocol http/protobuf"
# 127.0.0.1, ::ffff:127.0.0.1 and ::1, as /proc/net/tcp and tcp6 write them.
LOOPBACK = {"0100007F", "0" * 16 + "FFFF0000" + "0100007F", "0" * 24 + "01000000"}


@pytest.fixture(scope="module")
def config():
    return None


@pytest.fixture(scope="module")
def shell(server, directory):
    """A function that runs a command in bash, with the standard ports moved to the server's, and returns its output."""
    tools.require("curl", "jq")
    (directory / "otel-cli").symlink_to(os.path.abspath(tools.otel_cli()))
    environment = {name: value for name, value in os.environ.items() if not re.match("OTEL_|TRACEPARENT", name)}
    environment |= {"PATH": f"{directory}:{os.environ['PATH']}", "OTEL_EXPORTER_OTLP_TIMEOUT": f"{DEADLINE_SECONDS}s"}

    def shell(command, offset=server.offset):
        command = re.sub(r"localhost:(\d+)", lambda port: f"localhost:{int(port[1]) + offset}", command)
        return processes.run(["bash", "-c", command], env=environment).stdout

    return shell


@pytest.fixture(scope="module")
def spans_sent(server, shell):
    """Sends the spans of all tests together, so that they wait only once for a window of 10 s."""
    for command in documented(r"curl \S*localhost:4318/v1/traces") + documented(r"otel-cli span .*localhost:4318"):
        assert "partialSuccess" not in shell(command)
    shell(banner_command(server, "otel-cli"), offset=0)
    for header in ("X-API-Key=placeholder", "Authorization=Basic $(printf %s admin:password | base64)"):
        shell(f'{OTEL_CLI} --otlp-headers "{header}"')
    options = {"headers": {"x-api-key": "placeholder"}, "timeout": DEADLINE_SECONDS}
    send_with_sdk(HttpExporter(f"http://localhost:{server.port(ports.OTLP_HTTP)}/v1/traces", **options), "sdk-http", 3)
    send_with_sdk(GrpcExporter(f"http://localhost:{server.port(ports.OTLP_GRPC)}", **options), "sdk-grpc", 4)


def documented(pattern):
    """The code blocks of the README and the getting-started guide whose beginning matches. There must be one."""
    files = [ROOT / "README.md", *ROOT.glob("docs/getting-started.md"), *ROOT.glob("docs/getting-started/*.md")]
    blocks = [body for file in files for body in re.findall(r"^```\w*\n(.*?)^```$", file.read_text(), re.M | re.S)]
    found = [block for block in blocks if re.match(rf"(#[^\n]*\n)*{pattern}", block, re.S)]
    assert found, f"no code block begins with {pattern}"
    return found


def banner_command(server, program):
    """The node counts as ready from the banner's first line, so the later lines may not have been read yet."""
    [command] = eventually(lambda: [line for line in server.printed if line.split()[:1] == [program]])
    return command


def send_with_sdk(exporter, name, count):
    provider = TracerProvider(resource=Resource.create({"service.name": "keys"}))
    provider.add_span_processor(BatchSpanProcessor(exporter))
    for _ in range(count):
        provider.get_tracer("e2e").start_span(name).end()
    provider.shutdown()


def spans_in(answer):
    found = [series["metric"] for series in json.loads(answer)["data"]["result"]]
    return {(series.get("service_name"), series.get("span_name")) for series in found}


def test_first_query_of_the_readme_finds_its_first_spans(shell, spans_sent):
    query = documented(rf"curl [^\n]*localhost:9090/api/v1/query\?query={CALLS}")[0]
    eventually(lambda: spans_in(shell(query)) >= {("shop", "GET /cart"), ("otel-test", "demo-span")}, every=1)


def test_query_of_the_banner_finds_its_span(server, shell, spans_sent):
    eventually(lambda: ("hello", "first") in spans_in(shell(banner_command(server, "curl"), offset=0)), every=1)


def test_further_queries_of_the_readme_are_answered(server, spans_sent):
    for block in documented(r"(sum by|histogram_quantile)"):
        for expr in block.split("\n\n"):
            server.api("query", query=expr)


def test_otel_cli_and_the_python_sdk_may_send_any_credentials_on_loopback(server, spans_sent):
    answer = server.await_total(f'{CALLS}{{service_name="keys"}}', 9)
    assert by_label(answer, "span_name") == {"cli": 2, "sdk-http": 3, "sdk-grpc": 4}
    for series in map(dict, answer):
        assert series.keys() == {"__name__", "job", "service_name", "span_name", "span_kind", "status_code"}
        assert series["span_kind"] in ("SPAN_KIND_CLIENT", "SPAN_KIND_INTERNAL")
        assert series["status_code"] == "STATUS_CODE_UNSET"


def test_few_spans_are_enough_for_a_p95(server, spans_sent):
    [p95] = eventually(lambda: server.query(f"histogram_quantile(0.95, sum by (le) (rate({LATENCY}[5m])))")).values()
    assert math.isfinite(p95) and p95 > 0


@pytest.mark.parametrize("credentials", ['-H "X-API-Key: placeholder"', "-u admin:password", ""])
def test_health_answers_with_any_credentials(server, shell, credentials):
    status = json.loads(shell(f"curl -s {credentials} localhost:13133/health/status"))
    started = time.time() - (time.monotonic() - server.began)
    assert status["status"] == "Server available"
    assert started - 2 <= datetime.datetime.fromisoformat(status["upSince"]).timestamp() <= time.time()
    assert shell(f"curl -s {credentials} localhost:8428/health").strip() == "OK"


def test_all_targets_are_up(server, shell):
    healths = "jq -r '.data.activeTargets[] | select(.labels.job) | .health'"
    eventually(lambda: set(shell(f"curl -s localhost:9090/api/v1/targets | {healths}").split()) == {"up"}, every=1)
    eventually(lambda: set(server.query("up").values()) == {1})


def test_port_8428_has_the_same_api_as_9090(server, spans_sent):
    server.await_total(f'{CALLS}{{service_name="keys"}}', 9)
    first, second = (server.api("label/service_name/values", port) for port in (ports.API, ports.API_ALIAS))
    assert first == second and "keys" in first["data"]


def test_all_ports_listen_on_loopback_only(server):
    ours = {f"{server.port(port):04X}" for port in (*ports.PORTS, ports.ADMIN)}
    sockets = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    listening = [fields[1].split(":") for fields in sockets if fields[3] == "0A"]
    addresses = {address for address, port in listening if port in ours}
    assert addresses and addresses <= LOOPBACK


@pytest.mark.skipif(not os.path.exists("/proc/net/if_inet6"), reason="the machine has no IPv6")
def test_ports_answer_over_ipv6(server):
    for port in (ports.HEALTH, ports.API):
        assert http_request(server.port(port), "GET", "/health", host="::1").status == 200


def test_node_without_a_port_offset_listens_on_the_standard_ports(tmp_path):
    if busy := ports.taken():
        pytest.skip(f"other processes listen on {busy}")
    with Server(tmp_path, config=quick(), offset=0) as server:
        server.start()
        assert ports.taken() == [*ports.PORTS, ports.ADMIN] and server.is_up()
