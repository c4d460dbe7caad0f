"""Error budgets over 30 days equal the sender's own count."""

import random

import pytest

from testing.harness import otlp, traffic, write_file
from testing.harness.client import CALLS
from testing.harness.server import Server
from testing.harness.traffic import DAY, HOUR, MINUTE

TARGETS = {"availability": 99, "latency": 95}
SERVER, CLIENT, CONSUMER = map(otlp.KINDS.index, ("SERVER", "CLIENT", "CONSUMER"))


def test_budgets_count_each_request_of_the_last_30_days(tmp_path, seed):
    draw, end, sent = random.Random(seed), traffic.last_complete_minute(), []
    for second in range(end - 30 * DAY + HOUR + 5, end, 10 * MINUTE):
        # Traffic is highest at noon, so an average of ratios would be wrong for both services.
        is_noon = 10 * HOUR <= second % DAY < 14 * HOUR
        for service, is_bad_now in (("bad-at-noon", is_noon), ("bad-otherwise", not is_noon)):
            share = 0.02 if is_bad_now else 0.002
            for kind in draw.choices((SERVER, CONSUMER, CLIENT), (8, 1, 1), k=30 if is_noon else 3):
                duration_ns = 3 * 10**9 if draw.random() < 5 * share else 40 * 10**6
                status = 2 * (draw.random() < share)
                # Without a parent, a client span would be a request too.
                sent.append(otlp.Span(service, "op", second * 10**9, duration_ns, kind, status, parent_id=1))

    with Server(tmp_path, config={"store": {"shards": 2}}) as server:
        server.start()
        for first in range(0, len(sent), 10_000):
            otlp.send(server, sent[first : first + 10_000], otlp.PROTOBUF)
        server.await_total(f"sum(last_over_time({CALLS}[30d]))", len(sent))
        server.ctl_text("slo", "apply", write_file(tmp_path, "slo.yml", TARGETS | {"within": "1s"}))
        objectives = server.api("slos", time=end)["data"]["objectives"]

    assert len(objectives) == 4
    for found in objectives:
        requests = [span for span in sent if span.service == found["service"] and span.kind != CLIENT]
        bad = sum(span.status == 2 if found["slo"] == "availability" else span.duration_ns > 10**9 for span in requests)
        assert (found["requests"], found["bad"]) == (len(requests), bad)
        assert found["remaining"] == pytest.approx(len(requests) * (100 - TARGETS[found["slo"]]) / 100 - bad)
