"""Samples that arrive by Prometheus's remote write protocol."""

import time

from testing.harness import otlp
from testing.harness.ports import API, SELF_METRICS
from testing.harness.prometheus import prometheus, scrape_config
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
