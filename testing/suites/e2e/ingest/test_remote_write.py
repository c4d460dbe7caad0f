"""Samples that arrive by Prometheus's remote write protocol."""

import time

from testing.harness import answers, otlp, remote_write
from testing.harness.client import labels
from testing.harness.ports import API, SELF_METRICS
from testing.harness.prometheus import prometheus, scrape_config
from testing.harness.remote_write import Histogram, series
from testing.harness.waiting import eventually


def test_samples_of_a_real_prometheus_are_answered_as_it_answers_them(server, tmp_path):
    target = {"url": f"http://127.0.0.1:{server.port(API)}/api/v1/write", "queue_config": {"batch_send_deadline": "1s"}}
    config = scrape_config("written", server.port(SELF_METRICS)) | {"remote_write": [target]}
    with prometheus(tmp_path, config) as sender:
        # Remote write skips the samples that were scraped before it had started.
        eventually(lambda: server.query("count_over_time(up{job='written'}[1h]) >= 3"))
        expr, at = "sum by (__name__, job) ({job='written',__name__=~'scrape_.*|up'})", int(time.time())
        eventually(lambda: (expected := sender.query(expr, at)) and server.query(expr, at) == expected)


def test_request_that_is_not_a_snappy_block_is_refused_with_a_reason(server):
    reply = server.request(API, "POST", "/api/v1/write", b"no", {"Content-Type": otlp.PROTOBUF})
    assert reply.status == 400 and reply.body


def test_native_histogram_and_its_exemplar_survive_a_crash_and_a_restart(server):
    now, metric, trace = int(time.time()), {"__name__": "wait_seconds"}, {"trace_id": "4bf92f3577b34da6"}
    message = series(metric, [(1000 * now, Histogram([1, 0, 2], 7.5))], [(1000 * now, 3.25, trace)])
    assert remote_write.post(server, message).status == 204
    histograms = {(labels(metric), 1000 * now): {"count": 3, "sum": 7.5, "(0.5, 1]": 1, "(2, 4]": 2}}
    exemplars = {(labels(metric) + labels(trace), 1000 * now): 3.25}
    for end in (server.kill, server.stop):
        end()
        server.start()
        server.await_total("histogram_count(wait_seconds)", 3)
        assert answers.raw(server, '{__name__=~"wait_.*"}', now - 60, now) == histograms
        assert answers.exemplars(server, "wait_seconds", now - 60, now) == exemplars


def test_histogram_with_too_many_buckets_is_stored_at_a_lower_resolution(server):
    remote_write.write_samples(server, [({"__name__": "wide"}, time.time(), Histogram([1] * 100_000, 1e120, 8))])
    [stored] = eventually(lambda: answers.instant(server, "wide")).values()
    assert (stored.pop("count"), stored.pop("sum"), sum(stored.values())) == (100_000, 1e120, 100_000)
    # Schema 1 is the highest at which they fit into 1,024 buckets.
    assert (len(stored), stored["(1, 1.414213562]"]) == (783, 128)


def test_invalid_histogram_is_rejected_with_a_reason_and_the_others_are_kept(server):
    kinds = {"valid": Histogram([1], 1), "schema": Histogram([1], 1, 100), "negative": Histogram([2, -1], 1)}
    now_ms = int(1000 * time.time())
    for reason in ("schema", "negative"):
        message = (series({"__name__": reason, "kind": kind}, [(now_ms, kinds[kind])]) for kind in (reason, "valid"))
        with server.counters_rise("rejected"):
            reply = remote_write.post(server, b"".join(message))
        assert reply.status == 400 and reason in reply.body.decode()
        assert list(server.await_total(f"histogram_count({reason})", 1)) == [labels({"kind": "valid"})]


def test_only_the_first_replica_of_an_ha_pair_counts(server):
    now = int(time.time())

    def post(cluster, replica, age):
        metric = {"__name__": "paired", "cluster": cluster, "__replica__": replica}
        return remote_write.post(server, series(metric, [(1000 * (now - age), 1)])).status

    assert [post("eu", "a", 3), post("eu", "b", 2), post("eu", "a", 1), post("us", "b", 0)] == [204, 202, 204, 204]
    server.await_total("paired", 2)
    assert server.raw_samples("paired", now - 60, now) == {
        labels({"__name__": "paired", "cluster": "eu"}): [(now - 3, 1), (now - 1, 1)],
        labels({"__name__": "paired", "cluster": "us"}): [(now, 1)],
    }
