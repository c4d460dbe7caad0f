"""The SDKs send to one node, which forwards to Jaeger and VictoriaLogs with the example of the guide."""

import os
import re
import sys
import time

import pytest

from testing.harness import ROOT, otlp, ports, processes, tools, write_file
from testing.harness.peers import backends
from testing.harness.peers.exporters import Exporters
from testing.harness.server import Server
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "jaeger", "victoria-logs")

PYTHON = """
from opentelemetry.exporter.otlp.proto.grpc.log_exporter import OTLPLogExporter
from opentelemetry.sdk.logs import LoggerProvider, export
provider = LoggerProvider()
provider.add_log_record_processor(export.BatchLogRecordProcessor(OTLPLogExporter()))
for number in range(100):
    provider.get_logger("test").emit(body=f"python {number}")
provider.shutdown()
"""
JAVASCRIPT = """
const { LoggerProvider, BatchLogRecordProcessor } = require("@opentelemetry/sdk-logs");
const { OTLPLogExporter } = require("@opentelemetry/exporter-logs-otlp-http");
const provider = new LoggerProvider({ processors: [new BatchLogRecordProcessor({ exporter: new OTLPLogExporter() })] });
for (let number = 0; number < 100; number++) provider.getLogger("test").emit({ body: `javascript ${number}` });
provider.shutdown();
"""


def test_jaeger_has_the_traces_and_victoria_logs_the_logs_of_both_sdks(tmp_path):
    packages = "api@1.10.0", "sdk-logs@3.2.0", "exporter-logs-otlp-http@0.303.0"
    modules = tools.node_modules("javascript-logs", [f"@opentelemetry/{package}" for package in packages])
    with backends.jaeger(tmp_path) as jaeger, backends.victoria_logs(tmp_path) as victoria:
        config = re.search(r"```yaml\n(.*?)```", (ROOT / "docs/guides/forwarding.md").read_text(), re.S)[1]
        config = config.replace("jaeger:4317", f"127.0.0.1:{jaeger.port(ports.OTLP_GRPC)}")
        config = config.replace("victorialogs:9428", f"127.0.0.1:{victoria.port(ports.API)}")
        # The logs have to wait until their wrong path is corrected.
        with (
            Server(tmp_path / "node", config=config.replace("/insert/", "/wrong/")) as node,
            Exporters(tmp_path) as exporters,
        ):
            node.start()
            for sdk in (("python", "grpc"), ("python", "http"), ("javascript", "protobuf"), ("javascript", "json")):
                exporters.add_sdk(*sdk, node)
            for command, port in (
                ([sys.executable, "-c", PYTHON], ports.OTLP_GRPC),
                (["node", "-e", JAVASCRIPT], ports.OTLP_HTTP),
            ):
                environment = {
                    "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{node.port(port)}",
                    "NODE_PATH": modules,
                }
                processes.run(command, env=os.environ | environment)
            eventually(lambda: node.counters("^tributary_forward_failures_total$") > 0)
            write_file(node.directory, "config.yaml", config)
            exporters.await_progress()
            exporters.finish()

            for sdk in exporters.all:
                eventually(lambda sdk=sdk: len(backends.spans_in_jaeger(jaeger, sdk.service)) == sdk.created, every=1)
                print(f"{sdk.service}: {sdk.created} spans")
            expected = sorted(f"{language} {number}" for language in ("python", "javascript") for number in range(100))
            eventually(lambda: sorted(log["_msg"] for log in backends.logs_in_victoria(victoria, "*")) == expected)


def test_the_monitor_tab_of_jaeger_reads_the_span_metrics(tmp_path):
    with Server(tmp_path / "node", config={"span_metric_names": "otel"}) as node:
        node.start()
        prometheus = {
            "endpoint": f"http://127.0.0.1:{node.port(ports.API)}",
            "normalize_calls": True,
            "normalize_duration": True,
        }
        # For ten minutes, there are four spans of 200 ms in each second, of which one fails.
        ends = [time.time_ns() - second * 10**9 for second in range(600)]
        otlp.send(
            node, [otlp.Span("shop", "GET /", end, 200_000_000, status=2 * (n == 0)) for end in ends for n in range(4)]
        )
        with backends.jaeger(tmp_path, prometheus) as jaeger:

            def value(metric):
                query = (
                    f"service=shop&quantile=0.95&endTs={ends[120] // 10**6}&lookback=60000&step=60000&ratePer=120000"
                )
                series = jaeger.request(ports.API, "GET", f"/api/metrics/{metric}?{query}").json()["metrics"]
                return series and series[0]["metricPoints"][-1]["gaugeValue"]["doubleValue"]

            eventually(lambda: value("calls"))
            assert [value(metric) for metric in ("calls", "errors", "latencies")] == pytest.approx(
                [4, 0.25, 200], rel=0.05
            )
