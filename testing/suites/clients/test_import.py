"""The way from another store to Tributary: `ctl import` of its history, and an HA pair of Prometheus servers."""

import contextlib
import json
import random
import signal
import time

import pytest

from testing.harness import answers, ports, processes, remote_write
from testing.harness.client import by_label
from testing.harness.cluster import Cluster
from testing.harness.peers import stores
from testing.harness.prometheus import scrape_config
from testing.harness.remote_write import STALE, Histogram
from testing.harness.server import Server, quick
from testing.harness.traffic import DAY, HOUR, MINUTE
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "prometheus", "victoria-metrics")

INSTANCES = 50
METRICS = "heap_bytes", "load", "requests_total", "work_seconds_total"


def week_of_series(start, draw, is_prometheus):
    """Returns [(labels, samples)], with a sample in each minute. Each instance is scraped at another millisecond."""

    def counter(step):
        value = 0
        while True:
            yield (value := step() + (value if draw.random() > 0.001 else 0))

    def series(name, instance, values, minutes=7 * 24 * 60):
        first_ms = 1000 * start + 1 + 1013 * instance
        times = range(first_ms, first_ms + 60_000 * minutes, 60_000)
        return {"__name__": name, "job": "shop", "instance": f"host-{instance}"}, list(zip(times, values))

    def histograms():
        for count in counter(lambda: draw.randrange(20)):
            yield Histogram([count, 0, count // 2, count // 7], count * 1.7, schema=3)

    values = (
        lambda: iter(lambda: draw.randrange(1 << 34), None),
        lambda: iter(lambda: draw.gauss(0, 3), None),
        lambda: counter(lambda: draw.randrange(100)),
        lambda: counter(draw.random),
    )
    found = [series(name, instance, make()) for name, make in zip(METRICS, values) for instance in range(INSTANCES)]
    found.append(series("ended", 0, [1] * (3 * 24 * 60) + [STALE] * is_prometheus))
    return found + ([series("wait_seconds", 0, histograms())] if is_prometheus else [])


@pytest.mark.parametrize("launch", [stores.prometheus_3, stores.victoria_metrics])
def test_a_week_is_imported_although_the_first_run_is_killed(tmp_path, seed, launch):
    end, is_prometheus = int(time.time()), launch is stores.prometheus_3
    start, progress = end - 7 * DAY, tmp_path / "progress.json"
    week = week_of_series(start, random.Random(seed), is_prometheus)
    count = sum(len(samples) for _, samples in week)
    with launch(tmp_path) as source, Server(tmp_path, config=quick()) as server:
        for minute in range(0, 7 * 24 * 60, 240):
            parts = (
                remote_write.series(labels, part)
                for labels, samples in week
                if (part := samples[minute : minute + 240])
            )
            assert remote_write.post(source, b"".join(parts)).status == 204
        if not is_prometheus:
            stores.flush(source)
        eventually(
            lambda: len(source.api("series", **{"match[]": '{job="shop"}', "start": start})["data"]) == len(week)
        )
        server.start()

        arguments = "import", source.url(), "--from", "8d", "--url", server.url(), "--progress-file", progress
        began = time.monotonic()
        with processes.background([server.binary, "ctl", *arguments], tmp_path / "import.log") as first:
            eventually(
                lambda: progress.exists() and json.loads(progress.read_text())["samples"] > count / 3, every=0.01
            )
            first.kill()
            assert first.wait() == -signal.SIGKILL
        printed = server.run_ctl(*arguments, timeout=600).stdout
        seconds, written = time.monotonic() - began, server.counters("^tributary_remote_write_samples_total$")
        assert f"Imported {count} samples" in printed and not progress.exists()
        assert written < count * 1.1, "the second run has begun anew"

        def compare(ask, *arguments):
            sides = server, source
            return eventually(lambda: answers.assert_equal(*(ask(side, *arguments) for side in sides), arguments), 30)

        equal = sum(compare(answers.raw, '{job="shop"}', at, at + 12 * HOUR) for at in range(start, end, 12 * HOUR))
        assert equal == count - is_prometheus
        if is_prometheus:
            # A range leaves out the stale marker. Without it, the series would last for five more minutes.
            assert compare(answers.over_range, "ended", start + 3 * DAY - 30, start + 3 * DAY + 5 * MINUTE, 20) == 2
        print(f"{count} samples of {len(week)} series in {seconds:.1f} s; {written - count:.0f} were written twice")


def test_one_prometheus_of_an_ha_pair_counts_and_the_other_takes_over(tmp_path):
    with Cluster(tmp_path, "abc", **quick()) as cluster, contextlib.ExitStack() as running:
        cluster.start()
        cluster.settle()
        *receivers, core = cluster.cores
        pair = {}
        for name, receiver in zip("ab", receivers):
            keep = [{"source_labels": ["__name__"], "regex": "tributary_build_info", "action": "keep"}]
            config = scrape_config("pair", core.port(ports.SELF_METRICS), metric_relabel_configs=keep)
            # The label `sender` shows whose samples were stored.
            config["global"]["external_labels"] = {"cluster": "eu", "__replica__": name, "sender": name}
            config["remote_write"] = [
                {"url": receiver.url("/api/v1/write"), "queue_config": {"batch_send_deadline": "1s"}}
            ]
            pair[name] = running.enter_context(stores.prometheus_3(tmp_path / name, config=config))

        def times_by_sender():
            now = int(time.time()) + 1
            found = core.raw_samples('up{job="pair"}', now - HOUR, now)
            assert not any("__replica__" in dict(series) for series in found)
            return {name: [at for at, _ in points] for name, points in by_label(found, "sender").items()}

        # This is longer than an election lasts without being renewed.
        eventually(lambda: core.query('count_over_time(up{job="pair"}[1h]) > 40'), every=1)
        [elected] = times_by_sender()
        [other] = pair.keys() - {elected}
        dropped = sum(one.counters("^tributary_remote_write_deduplicated_samples_total$") for one in receivers)
        assert dropped > 0
        pair[elected].process.kill()
        eventually(lambda: len(times_by_sender().get(other, ())) >= 3, every=1)
        times = times_by_sender()
        gap = times[other][0] - times[elected][-1]
        print(f"{dropped:.0f} samples of the second replica were dropped; it took over after a gap of {gap:.1f} s")
        assert gap > 10
