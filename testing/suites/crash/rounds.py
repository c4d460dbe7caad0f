"""Kills a node under concurrent load, starts it again on the same data, and compares its counts with the clients'.

After each restart the test sends one more span, and waits until a query finds it without a warning. Windows become
complete in order, so everything that was acknowledged earlier is complete too, and a single query decides the round.
"""

import itertools
import random
import time

import pytest

from testing.harness import otlp
from testing.harness.client import CALLS, by_label
from testing.harness.server import Server
from testing.harness.waiting import eventually
from testing.suites.crash.sender import SERVICE, Sender

MOMENTS = "at once", "in an open window", "around a flush", "while starting"
SENT = f'{CALLS}{{service_name="{SERVICE}"}}'


def run_rounds(directory, seed, rounds, window, grace, shards):
    """`window` and `grace` are in seconds. The sleeps here only choose the moment of a kill."""
    draw, began = random.Random(seed), int(time.time())
    senders = [Sender(f"sender-{number}", draw.random()) for number in range(4)]
    config = {"edge": {"window": f"{window}s", "grace": f"{grace}s"}, "store": {"shards": shards}}
    with Server(directory, config=config) as server:
        startup_seconds = server.start()
        for number in range(rounds):
            moment = MOMENTS[(number + seed) % len(MOMENTS)]
            print(f"round {number + 1} of {rounds}: killed {moment}")
            kill_under_load(server, senders, load_seconds(draw, moment, window, grace))
            if moment == "while starting":
                server.spawn()
                time.sleep(draw.uniform(0, startup_seconds))
                server.kill()
            startup_seconds = server.start()
            await_new_span(server, f"probe-{number}")
            found = by_label(server.query(SENT), "span_name")
            for sender in senders:
                sender.compare(found)
            assert_no_counter_fell(server, began)

        increases = by_label(server.query(f"increase({SENT}[{int(time.time()) - began + 120}s])"), "span_name")
        acknowledged = {name: count for sender in senders for name, count in sender.acknowledged.items() if count}
        assert acknowledged and increases == pytest.approx(acknowledged)
        assert server.stop() == 0
    print(f"{sum(acknowledged.values())} spans were counted exactly once")


def load_seconds(draw, moment, window, grace):
    if moment == "at once":
        return draw.uniform(0.01, 0.5)
    if moment == "around a flush":
        return max(0, window - time.time() % window + draw.uniform(-0.2, grace + 1.5))
    return draw.uniform(0.5, window)


def kill_under_load(server, senders, seconds):
    threads = [sender.start(server) for sender in senders]
    eventually(lambda: all(sender.has_answer for sender in senders), every=0.01)
    time.sleep(seconds)
    assert server.is_running(), "the node has ended by itself"
    server.kill()
    for thread in threads:
        thread.join()


def await_new_span(server, name):
    def is_complete():
        answer = server.api("query", query=f'{CALLS}{{span_name="{name}"}}')
        assert not answer.get("warnings")
        return [series["value"][1] for series in answer["data"]["result"]] == ["1"]

    otlp.send(server, otlp.spans(1, "probe", name))
    eventually(is_complete)


def assert_no_counter_fell(server, began):
    now = int(time.time())
    for series, points in server.query_range(SENT, began, now, max(1, (now - began) // 5000)).items():
        assert not [(a, b) for a, b in itertools.pairwise(points) if b[1] < a[1]], series
