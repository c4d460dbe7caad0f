"""Traces with one span at each edge, which tail sampling has to keep or drop as a whole."""

import collections
import random
from functools import partial

from testing.benchmarks.scenarios.company.core import WINDOW
from testing.benchmarks.scenarios.soak.report import assert_points, points_of, time_of_day
from testing.benchmarks.scenarios.soak.retries import send_all
from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.sink import spans_in
from testing.harness.waiting import eventually

SERVICE = "sampled"
SPAN_NAME = "sampled step"
TRACES_PER_SECOND = 10
# The policy keeps 10 % of the healthy traces, and exemplars keep some more.
MIN_KEPT_SHARE, MAX_KEPT_SHARE = 0.05, 0.3


class Traces:
    """The first trace of each second fails, at one edge after the other."""

    def __init__(self, run):
        self.run = run
        self.edges = len(run.cluster.edges)
        self.kept = collections.defaultdict(set)  # The ids of the spans that were forwarded, by trace.
        for number, edge in enumerate(run.cluster.edges):
            post = partial(otlp.post, edge, content_type=otlp.PROTOBUF)
            run.in_background("all senders finish", send_all, post, map(partial(self.request, number), run.ticks(1)))
        run.in_background("forwarded requests are valid", self.keep_collecting)

    def request(self, edge_number, second):
        spans = [otlp.Span(SERVICE, SPAN_NAME, second * 10**9, trace_id=trace) for trace in trace_ids(second)]
        if second % self.edges == edge_number:
            spans[0].status = 2
        return otlp.as_protobuf(spans)

    def keep_collecting(self):
        for _ in self.run.ticks(WINDOW):
            self.collect()

    def collect(self):
        """Empties the sink, which also gets the traces of all other senders."""
        while self.run.sink.requests:
            _, _, body = self.run.sink.requests.pop()
            for span in spans_in(body):
                if span.name == SPAN_NAME:
                    self.kept[int.from_bytes(span.trace_id)].add(span.span_id)

    def check(self):
        seconds = range(self.run.start, self.run.end)
        failed = {trace_ids(second)[0] for second in seconds}

        def are_whole():
            self.collect()
            broken = [trace for trace in failed | self.kept.keys() if len(self.kept.get(trace, ())) != self.edges]
            times = [time_of_day(trace >> 64) for trace in sorted(broken)]
            assert not broken, f"{len(broken)} traces lack spans, of the seconds {', '.join(times)}"
            return True

        with self.run.check("all failed traces are kept, and all kept traces are whole") as result:
            eventually(are_whole, every=5)
            result.measured = f"{len(self.kept):,} traces, of which {len(failed):,} failed"
        with self.run.check("healthy traces are sampled") as result:
            share = len(self.kept.keys() - failed) / (len(seconds) * TRACES_PER_SECOND - len(failed))
            result.measured = f"{share:.1%} are kept"
            assert MIN_KEPT_SHARE < share < MAX_KEPT_SHARE, result.measured

    def check_stored(self, core):
        times = range(self.run.start + WINDOW, self.run.end + 1, WINDOW)
        query = f'sum(increase({CALLS}{{service_name="{SERVICE}"}}[{WINDOW}s]))'
        with self.run.check("the spans of kept and dropped traces count exactly once", core.name):
            found = points_of(core.query_range(query, times[0], times[-1], WINDOW))
            assert_points(found, dict.fromkeys(times, WINDOW * TRACES_PER_SECOND * self.edges))


def trace_ids(second):
    """The first half of an id is the second. Sampling reads only the other half."""
    draw = random.Random(second)
    return [second << 64 | draw.getrandbits(64) for _ in range(TRACES_PER_SECOND)]
