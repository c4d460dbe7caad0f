"""Remote write to each edge. The value of a sample follows from its series and its time."""

from functools import partial

from testing.benchmarks.scenarios.soak.report import assert_points
from testing.benchmarks.scenarios.soak.retries import send_all
from testing.harness import remote_write
from testing.harness.client import by_label
from testing.harness.ports import OTLP_HTTP

METRIC = "soak_requests_total"
INTERVAL_SECONDS = 15


class Samples:
    def __init__(self, run):
        self.run = run
        self.numbers = range(run.options.series)
        for edge in run.cluster.edges:
            post = partial(remote_write.post, edge, port=OTLP_HTTP)
            run.in_background("all senders finish", send_all, post, map(self.request, run.ticks(INTERVAL_SECONDS)))

    def request(self, second):
        return b"".join(
            remote_write.series({"__name__": METRIC, "pod": str(number)}, [(1000 * second, self.value(number, second))])
            for number in self.numbers
        )

    def value(self, number, second):
        return (second - self.run.start) * (number + 0.25)

    def check_stored(self, core):
        run = self.run
        times = range(run.start, run.end, INTERVAL_SECONDS)
        for edge in run.cluster.edges:
            with run.check("every remote write sample is stored once", f"from {edge.name} on {core.name}") as result:
                result.measured = f"{len(times) * len(self.numbers) * len(run.cluster.edges):,} samples"
                found = by_label(core.raw_samples(f'{METRIC}{{region="{edge.name}"}}', run.start - 1, run.end), "pod")
                assert len(found) == len(self.numbers), f"there are {len(found)} series"
                for number in self.numbers:
                    assert_points(found[str(number)], {at: self.value(number, at) for at in times})
