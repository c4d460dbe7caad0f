"""How long a node takes to start, to stop, to refuse an invalid request, and to show a new span.

The node has the default configuration. The goal is less than 1 s for each of these, and 15 s for the span, which has to
wait for the end of its window of 10 s.
"""

import collections
import contextlib
import gzip
import statistics
import time

from testing.benchmarks.common import print_head, print_row
from testing.harness import otlp, write_file
from testing.harness.client import CALLS
from testing.harness.server import Server, tributary


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=5, help="how often each step is measured")


def main(options, directory, running):
    seconds = collections.defaultdict(list)
    bomb = gzip.compress(otlp.field(1000, bytes(512 << 20)), 1)
    invalid_file = write_file(directory, "invalid.yaml", {"edge": {"window": "7s"}})

    @contextlib.contextmanager
    def measured(step):
        began = time.monotonic()
        yield
        seconds[step].append(time.monotonic() - began)

    for number in range(options.rounds):
        with Server(directory / str(number)) as server:
            with measured("start with an empty data folder"):
                server.start()
            with measured("from sending a span to finding it in a query"):
                otlp.send(server, otlp.spans(1, "shop", "buy"))
                server.await_total(CALLS, 1)
            with measured("refuse a gzip bomb of 512 MiB"):
                assert otlp.post(server, bomb, otlp.PROTOBUF, **{"Content-Encoding": "gzip"}).status == 413
            with measured("refuse a query with 100,000 nested calls"):
                assert server.post_form("query", {"query": "sum(" * 100_000 + "up" + ")" * 100_000}).status >= 400
            otlp.send(server, otlp.spans(1, "shop", "buy"))
            with measured("stop after SIGTERM"):
                assert server.stop() == 0
            with measured("start again on the same data"):
                server.start()
        with measured("refuse an invalid configuration file"):
            tributary("check", invalid_file, fails=True)

    print_head("step", "median, s", "slowest, s")
    for step, values in seconds.items():
        print_row(step, f"{statistics.median(values):.2f}", f"{max(values):.2f}")
