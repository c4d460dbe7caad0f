"""A node is killed under load.

The mode `kill` of the suite `chaos` does so many times, and compares every window and bucket. This test is short, and
adds what that one lacks: JSON, windows of one second, `increase`, and a clean stop at the end.
"""

import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from testing.harness import otlp
from testing.harness.client import CALLS, by_label
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

KILLS = 3
SENT = f'{CALLS}{{service_name="crash"}}'
SENDERS = {"json": (otlp.as_json, otlp.JSON)} | {f"protobuf-{n}": (otlp.as_protobuf, otlp.PROTOBUF) for n in range(3)}


def test_acknowledged_spans_count_once_after_kills_under_load_and_during_a_start(tmp_path, seed):
    draw = random.Random(seed)
    began = int(time.time()) - 20
    acknowledged = dict.fromkeys(SENDERS, 0)
    over = threading.Event()

    def send(name):
        encode, content_type = SENDERS[name]
        while not over.is_set():
            # One request in eight is late, so its window may have been flushed.
            age_ns = draw.randrange(15 * 10**9) if draw.random() < 1 / 8 else 0
            batch = otlp.spans(draw.choice((1, 2, 7, 50)), "crash", name, time.time_ns() - age_ns)
            otlp.post_until_acknowledged(server, encode(batch), content_type)
            acknowledged[name] += len(batch)

    def await_acknowledgements():
        before = dict(acknowledged)
        eventually(lambda: all(acknowledged[name] > before[name] for name in SENDERS), every=0.01)

    with Server(tmp_path, config=quick()) as server, ThreadPoolExecutor(len(SENDERS)) as pool:
        startup_seconds = server.start()
        senders = [pool.submit(send, name) for name in SENDERS]
        try:
            for _ in range(KILLS):
                await_acknowledgements()
                time.sleep(draw.uniform(0, 1.5))  # The sleeps only choose the moments of the kills.
                assert server.is_running(), "the node has ended by itself"
                server.kill()
                server.spawn()
                time.sleep(draw.uniform(0, startup_seconds))
                server.kill()
                startup_seconds = server.start()
            await_acknowledgements()
        finally:
            over.set()
        for sender in senders:
            sender.result()

        # Windows become complete in order, so one more span shows when all earlier ones can be queried.
        otlp.send(server, otlp.spans(1, "probe", "last"))
        server.await_total(f'{CALLS}{{service_name="probe"}}', 1)
        assert not server.api("query", query=SENT).get("warnings")
        assert by_label(server.query(SENT), "span_name") == acknowledged
        now = int(time.time())
        increases = server.query(f"increase({SENT}[{now - began + 120}s])")
        assert by_label(increases, "span_name") == acknowledged
        for series, points in server.query_range(SENT, began, now, 1).items():
            assert all(a[1] <= b[1] for a, b in itertools.pairwise(points)), f"{series} has fallen"
        assert server.stop() == 0
