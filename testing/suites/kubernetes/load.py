"""Spans and queries that go through the Services during a change, and the figures that result."""

import contextlib
import itertools
import os
import subprocess
import sys
import time

from testing.harness import otlp, ports, processes
from testing.harness.client import CALLS, by_label
from testing.harness.kubernetes import TENANT_KEY
from testing.harness.peers.collector import collector
from testing.harness.peers.exporters import HERE, CollectorWithLoad, Exporters, Sdk
from testing.harness.probe import Probe
from testing.harness.waiting import eventually

SDK_SPANS_PER_SECOND = 100
numbers = itertools.count()


class Load(Exporters):
    """Two SDKs and a Collector with their default retries, and two probes that never retry.

    Each request of a probe has a new connection, so that it reaches any of the pods that are ready.
    """

    def __init__(self, release, name):
        super().__init__(release.directory)
        self.release, self.name, self.prefix = release, name, f"load-{next(numbers)}"
        self.edges, self.cores = release.client("otlp"), release.client("core")

    def __enter__(self):
        self._add_sdk("grpc", f"http://{self.edges.host}:{ports.OTLP_GRPC}")
        self._add_sdk("http", f"http://{self.edges.host}:{ports.OTLP_HTTP}/v1/traces")
        exporter = {"endpoint": f"{self.edges.host}:{ports.OTLP_GRPC}", "tls": {"insecure": True}}
        client = self.enter_context(collector(self.directory, {"otlp": exporter | {"headers": self.edges.headers}}))
        self.all.append(CollectorWithLoad(f"{self.prefix}-collector", client))
        self.callback(self.all[-1].end_load)
        self.await_progress()
        self.warnings = []
        self.writes, self.queries = Probe(self._write, 0.1), Probe(self._query, 0.5)
        self.callback(self.writes.stop)
        self.callback(self.queries.stop)
        return self

    def assert_counted_once(self):
        assert self.count_surplus() == 0, "some spans were counted twice"

    def assert_undisturbed(self):
        self.assert_counted_once()
        assert not (self.writes.failures or self.queries.failures or self.warnings)

    def count_surplus(self):
        """Ends the load, waits until all acknowledged spans are counted, and returns how many more than were sent."""
        self.end()
        spans = {
            one.service: (
                sum(len(batch.spans) for batch in one.batches if batch.is_acked),
                sum(len(batch.spans) for batch in one.batches),
            )
            for one in self.all
        } | {f"{self.prefix}-probe": (len(self.writes.successes), len(self.writes.successes + self.writes.failures))}
        cores = self.release.client("core")

        def probe():
            counted = by_label(cores.query(f"sum by (service_name) ({CALLS})"), "service_name")
            assert all(counted.get(service, 0) >= acked for service, (acked, _) in spans.items()), (counted, spans)
            return {service: int(counted[service]) for service in spans}

        counted = eventually(probe, every=1)
        acked, sent = map(sum, zip(*spans.values()))
        print(f"\n{self.name}: {sent} spans sent, {acked} acknowledged, {sum(counted.values())} counted")
        print(f"  writes without retries: {self.writes}\n  queries: {self.queries}")
        print(f"  answers with warnings: {len(self.warnings)} {self.warnings[:1]}")
        return sum(max(0, counted[service] - sent) for service, (_, sent) in spans.items())

    def end(self):
        self.writes.stop()
        self.finish()
        self.queries.stop()

    def _add_sdk(self, protocol, address):
        service = f"{self.prefix}-{protocol}"
        command = [sys.executable, HERE / "sdk.py", protocol, address, service, str(SDK_SPANS_PER_SECOND)]
        environment = os.environ | {"OTEL_EXPORTER_OTLP_HEADERS": f"x-api-key={TENANT_KEY}", "no_proxy": "*"}
        with processes.open_log(self.directory / f"{service}.log") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            process = subprocess.Popen(command, env=environment, **pipes)
        self.callback(process.wait)
        self.callback(process.kill)
        self.all.append(Sdk(service, process, retries=True))

    def _write(self):
        otlp.send(self.edges, otlp.spans(1, f"{self.prefix}-probe", "probe"))

    def _query(self):
        if warnings := self.cores.api("query", query=f"sum({CALLS})").get("warnings"):
            self.warnings.append(warnings)


@contextlib.contextmanager
def timed(name):
    began = time.monotonic()
    yield
    print(f"\n{name}: {time.monotonic() - began:.0f} s")
