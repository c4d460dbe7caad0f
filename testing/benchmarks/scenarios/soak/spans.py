"""The spans of the company and of real SDKs, which have to count exactly once."""

from dataclasses import replace

from testing.benchmarks.scenarios.company.core import WINDOW
from testing.benchmarks.scenarios.company.data_set import REGIONS, floor_to
from testing.benchmarks.scenarios.company.sizes import GENERATED
from testing.benchmarks.scenarios.soak.report import assert_points, points_of
from testing.benchmarks.scenarios.soak.run import PATIENCE_SECONDS
from testing.harness import processes, write_file
from testing.harness.client import CALLS, total
from testing.harness.peers import comparison
from testing.harness.ports import OTLP_HTTP
from testing.harness.waiting import eventually

# The seconds of a backlog that are sent in one second.
CATCH_UP_SPEED = 10
# A rate is compared at about so many points. For two hours, that is every window.
RATE_POINTS = 720
SDKS = ("python", "grpc"), ("javascript", "protobuf"), ("python", "http")


class CompanyTraffic:
    """Continues the history through all three edges, with the same number of spans in every second."""

    def __init__(self, run):
        self.run = run
        self.rate = run.history.data_set.spans_per_second
        self.progress = write_file(run.directory, "progress", str(run.history.end))
        addresses = (f"--to=127.0.0.1:{edge.port(OTLP_HTTP)}" for edge in run.cluster.edges)
        data_set = replace(run.history.data_set, regions=REGIONS)
        command = data_set.command("spans", *addresses, f"--progress={self.progress}", f"--speed={CATCH_UP_SPEED}")
        self.sender = run.enter_context(processes.background(command, run.directory / "sender.log"))
        eventually(lambda: self.sent_until() > run.clock.now() - 2, PATIENCE_SECONDS)

    def sent_until(self):
        if self.sender.poll() is not None:
            raise RuntimeError("the company's traffic has stopped: see sender.log")
        return int(self.progress.read_text())

    def finish(self):
        eventually(lambda: self.sent_until() >= self.run.end, PATIENCE_SECONDS)
        self.sender.terminate()

    def check_stored(self, core):
        history = self.run.history
        periods = {
            "the history is intact": (history.origin, history.end),
            "the company's spans count exactly once": (history.end, self.run.end),
        }
        for requirement, (start, end) in periods.items():
            expected = (end - start) * self.rate
            # No aggregate has the version.
            for source, by in ("aggregates", "region"), ("label sets", "service_version"):
                with self.run.check(requirement, f"the total of the {source} on {core.name}") as result:
                    result.measured = f"{expected:,} spans"
                    found = total(core.query(f"sum by ({by}) (increase({CALLS}{GENERATED}[{end - start}s]))", end))
                    assert found == expected, f"it is {found:,.15g} in place of {expected:,}"
                with self.run.check(requirement, f"the rate of the {source} on {core.name}"):
                    self.assert_steady_rate(core, by, start, end)

    def assert_steady_rate(self, core, by, start, end):
        step = max(WINDOW, floor_to((end - start) / RATE_POINTS, WINDOW))
        query = f"sum(sum by ({by}) (rate({CALLS}{GENERATED}[{step}s])))"
        found = points_of(core.query_range(query, start + step, end, step))
        expected = dict.fromkeys(range(start + step, end + 1, step), self.rate)
        assert_points([(at, round(rate, 6)) for at, rate in found], expected)


class Sdks:
    """One SDK for each edge."""

    def __init__(self, run):
        self.run = run
        for (language, protocol), edge in zip(SDKS, run.cluster.edges):
            run.exporters.add_sdk(language, protocol, edge, spans_per_second=run.options.sdk_rate)

    def finish(self):
        self.run.exporters.finish()
        for sdk, edge in zip(self.run.exporters.all, self.run.cluster.edges):
            is_spared = all(fault.node is not edge or not fault.kind.stops_edge for fault in self.run.faults)
            with self.run.check("the SDKs' requests are acknowledged while their edge runs"):
                comparison.assert_acknowledged(sdk, [] if is_spared else self.run.exporters.outages)

    def check_stored(self, core):
        sdks = self.run.exporters.all
        acknowledged = sum(len(batch.spans) for sdk in sdks for batch in sdk.batches if batch.is_acked)
        for sdk in sdks:
            with self.run.check("the SDKs' spans count exactly once, by window and bucket", core.name) as result:
                result.measured = f"{acknowledged:,} spans"
                comparison.compare(core, sdk)
