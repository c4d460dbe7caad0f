"""Real Prometheus servers write to an edge whose link to the core is cut."""

import contextlib
import time

import pytest

from testing.harness import faults, ports, tools
from testing.harness.client import by_label, labels
from testing.harness.cluster import Cluster
from testing.harness.prometheus import prometheus, scrape_config
from testing.harness.server import quick
from testing.harness.traffic import HOUR, MINUTE
from testing.harness.waiting import eventually

CUT_SECONDS = 5 * MINUTE
EXTERNAL_LABELS = {"region": "site", "rack": "7"}
UP = 'up{job=~"single|pair"}'


def start_prometheus(directory, job, edge, path, **external_labels):
    """A Prometheus that scrapes the edge's own metrics every second, and writes them to the edge."""
    config = scrape_config(job, edge.port(ports.SELF_METRICS))
    config["global"]["external_labels"] = external_labels
    config["remote_write"] = [{"url": edge.url(path, ports.OTLP_HTTP), "queue_config": {"batch_send_deadline": "1s"}}]
    return prometheus(directory, config)


def samples(server, selector, start, end):
    """The samples strictly between two times, since versions of Prometheus differ at the start of a range."""
    found = server.raw_samples(selector, start, end).items()
    between = {series: [point for point in points if start < point[0] < end] for series, points in found}
    return {series: points for series, points in between.items() if points}


@pytest.mark.long(minutes=7)
@pytest.mark.root("cuts the link with a firewall rule")
def test_all_samples_arrive_after_a_partition_in_which_an_ha_pair_fails_over(tmp_path):
    tools.prometheus()  # Nothing can be installed inside the namespace.
    with faults.isolated(), Cluster(tmp_path, "a", **quick()) as cluster, contextlib.ExitStack() as running:
        [core], edge = cluster.cores, cluster.add_edge("site", external_labels={"rack": "7"})
        cluster.start()
        single = running.enter_context(start_prometheus(tmp_path / "single", "single", edge, "/api/v1/write"))
        pair = {}
        for name in "ab":
            # The label `sender` shows whose samples were stored.
            own = {"cluster": "eu", "__replica__": name, "sender": name}
            pair[name] = running.enter_context(start_prometheus(tmp_path / name, "pair", edge, "/api/v1/push", **own))
        # Remote write skips the samples that were scraped before it had started.
        eventually(lambda: len(core.query(f"count by (job) (count_over_time({UP}[1h]) > 5)")) == 2)
        [elected] = by_label(core.query('up{job="pair"}'), "sender")
        [other] = pair.keys() - {elected}
        start = int(time.time())

        with faults.partitioned(edge):
            time.sleep(CUT_SECONDS / 2)
            killed_at = time.time()
            pair[elected].process.kill()
            time.sleep(CUT_SECONDS / 2)
            end = int(time.time())
            assert not samples(core, UP, start + 10, end), "the link was not cut"
            waiting = edge.counters("^tributary_edge_outbox_bytes$")

        expected = {
            labels(dict(series) | EXTERNAL_LABELS): points
            for series, points in samples(single, '{job="single"}', start, end).items()
        }
        eventually(lambda: core.query(f'timestamp(up{{job="single"}}) > {end}'))
        seconds = time.time() - end
        eventually(lambda: samples(core, '{job="single"}', start, end) == expected)
        count = sum(map(len, expected.values()))
        assert count > 100 * CUT_SECONDS
        assert edge.counters("^tributary_remote_write_requests_refused_total$") == 0

        def times(server, selector, after, until):
            return [at for points in samples(server, selector, after, until).values() for at, _ in points]

        first, second = (times(core, f'up{{sender="{name}"}}', end - HOUR, end) for name in (elected, other))
        gap = second[0] - first[-1]
        assert first[-1] > killed_at - 10 and 20 < gap < 45
        taken_over = int(second[0]) + 5
        assert times(core, 'up{job="pair"}', taken_over, end) == times(pair[other], "up", taken_over, end)
        print(
            f"all {count} samples of {len(expected)} series have arrived; {waiting / 2**20:.0f} MiB had waited, and "
            f"were delivered {seconds:.0f} s after the cut; the HA pair has a gap of {gap:.0f} s"
        )
