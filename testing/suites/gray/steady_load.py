"""Light traffic through an edge, and how old the data is that a core returns for it."""

import itertools
import time

from testing.harness import otlp, ports
from testing.harness.client import CALLS
from testing.harness.probe import Probe
from testing.harness.remote_write import write_samples
from testing.harness.waiting import eventually

# Each round has a span and a sample for each of these, so that it reaches most of 64 shards.
OPERATIONS = [f"operation-{number}" for number in range(128)]
SPANS = f'{CALLS}{{service_name="shop"}}'
SPAN_COUNTS = f"last_over_time({SPANS}[1h])"
SAMPLE_COUNTS = "count_over_time(shop_up[1h])"


class SteadyLoad:
    """Sends a round of spans and samples to an edge each second, and asks a core how many rounds it has."""

    def __init__(self, edge, core):
        self.edge = edge
        self.sent_at = []
        # Spans are read as users see them. Samples are read as soon as they are stored, so their age is that of writes.
        self.spans = Reader(core, self.sent_at, query=SPAN_COUNTS)
        self.samples = Reader(core, self.sent_at, query=SAMPLE_COUNTS, latency_offset=0)

    def __enter__(self):
        self.sender = Probe(self._send_round, every=1)
        self.readers = [Probe(reader.read, every=0.5) for reader in (self.spans, self.samples)]
        return self

    def __exit__(self, *_):
        for probe in (self.sender, *self.readers):
            probe.stop()

    def await_first_data(self):
        eventually(lambda: self.sender.failures or (self.spans.answers and self.samples.answers))
        assert self.sender.failures == []

    def assert_exact_totals(self, cores):
        """Call this after the load has ended. It stops the edge, so that nothing can be counted again later."""
        assert not self.sender.failures, f"the edge has not accepted all requests: {self.sender}"
        sent = len(self.sent_at) * len(OPERATIONS)
        cores[0].await_total(SPAN_COUNTS, sent)
        assert self.edge.stop() == 0
        for core in cores:
            core.await_total(SPAN_COUNTS, sent)
            core.await_total(SAMPLE_COUNTS, sent)

    def _send_round(self):
        now = time.time()
        self.sent_at.append(now)
        otlp.send(self.edge, [otlp.Span("shop", name, time.time_ns()) for name in OPERATIONS], otlp.PROTOBUF)
        samples = [({"__name__": "shop_up", "operation": name}, now, 1) for name in OPERATIONS]
        write_samples(self.edge, samples, ports.OTLP_HTTP)


class Reader:
    """Repeats a query that counts the rounds of each operation. `sent_at` has the time of each round."""

    def __init__(self, core, sent_at, **form):
        self.core = core
        self.sent_at = sent_at
        self.form = form
        # The time of each answer, and that of the latest round up to which it had everything.
        self.answers = []

    def read(self):
        result = self.core.api("query", **self.form)["data"]["result"]
        assert len(result) == len(OPERATIONS), f"the answer has only {len(result)} series"
        rounds = min(round(float(series["value"][1])) for series in result)
        assert 0 < rounds <= len(self.sent_at), f"{rounds} rounds were counted, but {len(self.sent_at)} sent"
        self.answers.append((time.time(), self.sent_at[rounds - 1]))

    def highest_age(self, start, end):
        """The highest age of the data in a period, in seconds. An answer ages until the next one comes."""
        answers = [answer for answer in self.answers if answer[0] < end]
        replaced_at = [at for at, _ in answers[1:]] + [end]
        return max(until - complete_to for (_, complete_to), until in zip(answers, replaced_at) if until > start)

    def longest_pause(self, start, end):
        return longest_pause([at for at, _ in self.answers], start, end)


def longest_pause(times, start, end):
    """The longest part of a period that has none of these times, in seconds."""
    within = sorted(at for at in times if start < at < end)
    return max(later - earlier for earlier, later in itertools.pairwise([start, *within, end]))
