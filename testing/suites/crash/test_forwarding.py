"""An edge is killed again and again while its destination is down."""

import random
import threading
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.sink import Sink, spans_in
from testing.harness.waiting import eventually

SPANS_PER_REQUEST, REQUESTS_PER_SECOND, KILLS, OUTAGE_SECONDS = 500, 20, 10, 300


@pytest.mark.long(minutes=6)
def test_every_acknowledged_span_arrives_and_counts_once(tmp_path):
    with Sink() as sink, Cluster(tmp_path, "a") as cluster:
        sink.status = lambda _: 503
        edge, over, acknowledged = cluster.add_edge("eu"), threading.Event(), set()
        edge.config |= {"destinations": {"sink": {"endpoint": sink.url, "protocol": "http"}}}
        cluster.start(*cluster.cores, edge)

        def send():
            due = time.monotonic()
            while not over.wait(max(0, (due := due + 1 / REQUESTS_PER_SECOND) - time.monotonic())):
                body = otlp.as_protobuf(otlp.spans(SPANS_PER_REQUEST, "load", "GET /"))
                otlp.post_until_acknowledged(edge, body)
                acknowledged.update(span_ids(body))

        (sender := threading.Thread(target=send, daemon=True)).start()
        for kill in range(KILLS + 2):
            # The last two kills come while the backlog is being sent.
            if kill == KILLS:
                sink.status = lambda _: 200
            if kill < KILLS:
                time.sleep(OUTAGE_SECONDS / KILLS + random.uniform(-1, 1))
            else:
                wanted = len(sink.requests) + 20
                eventually(lambda wanted=wanted: len(sink.requests) > wanted, every=0.01)
            edge.kill()
            cluster.start(edge)
        over.set()
        sender.join()

        cluster.cores[0].await_total(f'sum({CALLS}{{service_name="load"}})', len(acknowledged))
        eventually(lambda: edge.counters("^tributary_forward_backlog_bytes$") == 0)
        arrived = [id for _, _, body in sink.requests for id in span_ids(body)]
        print(f"{len(acknowledged)} spans were acknowledged, and {len(arrived) - len(set(arrived))} arrived again")
        assert set(arrived) == acknowledged


def span_ids(body):
    return [span.span_id for span in spans_in(body)]
