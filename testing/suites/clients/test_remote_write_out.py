"""Cores write span metrics and recorded series to Prometheus and VictoriaMetrics, while all of them are killed."""

import contextlib
import functools
import random
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness import answers, otlp, ports, write_file
from testing.harness.alerts import rule_group
from testing.harness.client import CALLS, LATENCY, NATIVE_LATENCY, Client
from testing.harness.cluster import Cluster
from testing.harness.peers import stores
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus", "victoria-metrics")

WINDOW_SECONDS = 5
FLOATS, HISTOGRAMS = [CALLS, LATENCY, "shop:calls:rate1m"], [NATIVE_LATENCY, "shop:latency:rate1m"]
RULES = [
    {"record": "shop:calls:rate1m", "expr": f"sum by (span_name) (rate({CALLS}[1m]))"},
    {"record": "shop:latency:rate1m", "expr": f"sum(rate({NATIVE_LATENCY}[1m]))"},
]
PANELS = {
    "rate": f"sum by (span_name) (rate({CALLS}[1m]))",
    "error ratio": f'sum(rate({CALLS}{{status_code="STATUS_CODE_ERROR"}}[1m])) / sum(rate({CALLS}[1m]))',
    "p90": f"histogram_quantile(0.9, sum by (le) (rate({LATENCY}[1m])))",
    "recorded": "shop:calls:rate1m",
}
NATIVE_PANELS = {
    "native p90": f"histogram_quantile(0.9, sum(rate({NATIVE_LATENCY}[1m])))",
    "recorded p90": "histogram_quantile(0.9, shop:latency:rate1m)",
}


class Receiver(Client):
    """A target of remote write that can be killed, and started again on the same port and data."""

    def __init__(self, running, launch, metrics, **settings):
        super().__init__(ports.free_offset())
        self.running, self.launch, self.metrics = running, launch, metrics
        self.target = {"url": self.url("/api/v1/write"), "match": metrics, **settings}
        self.start()

    def start(self):
        self.process = self.running.enter_context(self.launch(offset=self.offset)).process

    def kill(self):
        self.process.kill()
        self.process.wait()


def test_receivers_have_every_sample_although_they_and_the_evaluator_are_killed(tmp_path, seed, request):
    rounds = request.config.getoption("--rounds") or 4
    with contextlib.ExitStack() as running:
        receivers = {
            f"prometheus-{version[0]}": Receiver(
                running,
                functools.partial(stores.prometheus_3, tmp_path / version),
                FLOATS + HISTOGRAMS,
                version=version,
            )
            for version in ("1.0", "2.0")
        }
        launch = functools.partial(
            stores.victoria_metrics, tmp_path, "-dedup.minScrapeInterval=1ms", "-search.disableCache"
        )
        victoria = receivers["victoria"] = Receiver(running, launch, FLOATS, resend="1m")
        rules = write_file(tmp_path, "rules.yml", {"groups": [rule_group("shop", f"{WINDOW_SECONDS}s", *RULES)]})
        config = quick(
            edge={"window": f"{WINDOW_SECONDS}s", "grace": "2s"},
            query={"prometheus_semantics": True},
            remote_write={name: receiver.target for name, receiver in receivers.items()},
        )
        cluster = running.enter_context(Cluster(tmp_path, "abc", **config))
        edge = cluster.add_edge("eu")
        cluster.start()
        cluster.settle()
        cluster.cores[0].ctl_text("rule", "apply", rules)
        await_rise(cluster, "samples", receivers, by=0)
        start = int(time.time()) + 1
        with steady_spans(edge, random.Random(seed)):
            for index in range(rounds):
                # The receivers die just after they have acknowledged samples.
                await_rise(cluster, "samples", receivers)
                for receiver in receivers.values():
                    receiver.kill()
                # In every second round they are back at once, as under a service manager.
                if index % 2 == 0:
                    await_rise(cluster, "failures", receivers)
                for receiver in receivers.values():
                    receiver.start()
                await_rise(cluster, "samples", receivers)
                killed = evaluator(cluster) if index < rounds - 1 else None
                if killed:
                    killed.kill()
                    evaluator(cluster)
                    cluster.start(killed)
            end = int(time.time()) // WINDOW_SECONDS * WINDOW_SECONDS
        core = evaluator(cluster)
        eventually(lambda: max(counters(core, "lag_seconds").values()) < time.time() - end - WINDOW_SECONDS)

        steps = {at for _, at in answers.raw(core, "shop:calls:rate1m", start + 15, end)}
        assert len(steps) >= (end - start - 15) // WINDOW_SECONDS, "the rule has skipped an evaluation"

        def panels(query, receiver):
            return (answers.over_range(side, query, start + 65, end, 7) for side in (receiver, core))

        print(f"{rounds - 1} kills of the evaluator and {rounds} of each receiver in {end - start} s")
        for name, receiver in receivers.items():
            samples = compare_samples(core, receiver, name, start, end)
            print(f"{name}: {samples} samples are equal")
            if receiver is victoria:
                # VictoriaMetrics does not extrapolate a rate, but includes the sample before the range.
                deviations = (f"{title} by {deviation(*panels(query, receiver))}" for title, query in PANELS.items())
                print(f"{name}: these panels differ: {', '.join(deviations)}")
            else:
                for query in (PANELS | NATIVE_PANELS).values():
                    answers.assert_equal(*panels(query, receiver), f"{query} in {name}")


@contextlib.contextmanager
def steady_spans(edge, draw):
    """Sends 40 spans per second during the block. One more operation appears after each 30 s, up to five."""
    has_ended, began = threading.Event(), time.monotonic()

    def span(names):
        duration_ns, status = int(draw.lognormvariate(17, 1)), 2 * (draw.random() < 0.1)
        return otlp.Span("shop", f"GET /{draw.randrange(names)}", time.time_ns(), duration_ns, status=status)

    def send():
        while not has_ended.wait(0.5):
            otlp.send(edge, [span(min(5, 2 + int(time.monotonic() - began) // 30)) for _ in range(20)])

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        try:
            yield
        finally:
            has_ended.set()
        sending.result()


def evaluator(cluster):
    return eventually(lambda: [core for core in cluster.running() if core.counters("^tributary_rules_is_evaluator$")])[
        0
    ]


def counters(core, name):
    return core.counters_by(f"tributary_remote_write_out_{name}", "target")


def await_rise(cluster, kind, targets, by=1):
    """Waits until the evaluator has counted more samples or failures for each target."""
    before = {core: counters(core, f"{kind}_total") for core in cluster.running()}

    def has_risen():
        core = evaluator(cluster)
        now = counters(core, f"{kind}_total")
        return all(now.get(name, -1) >= before[core].get(name, 0) + by for name in targets)

    eventually(has_risen)


def compare_samples(core, receiver, name, start, end):
    def compare():
        if name == "victoria":
            stores.flush(receiver)
        return sum(
            answers.assert_equal(
                *(answers.raw(side, metric, start, end) for side in (receiver, core)), f"{metric} in {name}"
            )
            for metric in receiver.metrics
        )

    return eventually(compare, seconds=100, every=1)


def deviation(theirs, ours):
    """The median and the largest relative difference, as text."""
    shares = [abs(theirs.get(key, 0) / value - 1) for key, value in ours.items() if value]
    return f"{statistics.median(shares):.2%} (at most {max(shares):.1%})"
