"""The time and the bytes in which an edge sends the backlog of an outage over a long, thin line.

The edge has 100 services with 1,000 label sets and 100 spans a second, and 1,000 samples a second of 15,000 series.
Making the backlog takes as long as the outage, so --backlog keeps it for later runs. It needs root.
"""

import collections
import contextlib
import json
import random
import shutil
import time
from pathlib import Path

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import faults, otlp, ports, remote_write, write_file
from testing.harness.client import CALLS, total
from testing.harness.line import Line
from testing.harness.server import Server
from testing.harness.waiting import eventually

BUILDS = ["optimised"]
SERVICES, OPERATIONS = 100, 10
# One host is scraped in each second.
HOSTS, METRICS, DEVICES = 15, 50, 20
MAX_SECONDS = 90
PATIENCE_SECONDS = 1800
# The folders of a backlog have the address of the core, so its ports must stay the same.
CORE_OFFSET, EDGE_OFFSET = 0, 20
CORE = {
    "listen": {"address": "0.0.0.0", "hosts": [Line.ADDRESS], "require_api_keys": "never", "tls": {"insecure": True}}
}


def add_arguments(parser):
    parser.add_argument("--backlog", type=Path, metavar="DIR", help="is made unless it exists")
    parser.add_argument("--minutes", type=float, default=60, help="of the outage")
    parser.add_argument("--round-trip", type=float, default=300, metavar="MS")
    parser.add_argument("--mbit", type=float, default=10)
    parser.add_argument("--loss", type=float, default=0, metavar="PERCENT")
    parser.add_argument("--transports", nargs="+", default=["quic", "tcp"], choices=["quic", "tcp"])
    parser.add_argument("--kill", action="store_true", help="kill the edge and the core on the way")


def main(options, directory, running):
    running.enter_context(faults.isolated())
    line = Line({ports.LINK, ports.ADMIN}, options.round_trip, options.mbit, options.loss)
    running.enter_context(line)
    backlog = options.backlog or directory / "backlog"
    if not (backlog / "sent.json").exists():
        make_backlog(backlog, round(options.minutes * 60))
    sent = json.loads((backlog / "sent.json").read_text())
    print(f"The backlog has {sent['spans']:,} spans and {sent['samples']:,} samples.\n")
    print_head("transport", "seconds", "MB", "seconds that they need", "CPU-seconds of the edge", "of the core")
    verdicts = Verdicts()
    for transport in options.transports:
        copy = Path(shutil.copytree(backlog, directory / transport))
        with nodes(copy, transport) as (core, edge):
            core.start(PATIENCE_SECONDS)
            line.bytes = 0
            seconds = catch_up(core, edge, options.kill)
            needed = line.bytes / line.bytes_per_second
            print_row(transport, seconds, line.bytes / 1e6, needed, edge.cpu_seconds(), core.cpu_seconds())
            stored = stored_in(core)
        verdicts.add(f"the totals over {transport}", str(stored), str(sent), stored == sent)
        if not options.kill:
            verdicts.add(
                f"seconds over {transport}", f"{seconds:.0f}", f"at most {MAX_SECONDS}", seconds <= MAX_SECONDS
            )
    return 0 if verdicts.print() else 1


@contextlib.contextmanager
def nodes(directory, transport="auto"):
    config = {"link": {"transport": transport}}
    with (
        Server(directory / "core", "--init", config=CORE, offset=CORE_OFFSET, role="core") as core,
        Server(directory / "edge", config=config, offset=EDGE_OFFSET, role="edge") as edge,
    ):
        yield core, edge


def join(directory, core, edge):
    core.start(PATIENCE_SECONDS)
    token = core.ctl("edge", "token", "--api-key-file", core.data / "operator.key")
    edge.flags = "--join", token["join"][0], "--token-file", write_file(directory, "token", token["token"])
    edge.start()
    eventually(lambda: edge.counters("^tributary_edge_batches_acked_total$"))


def make_backlog(directory, seconds):
    with nodes(directory) as (core, edge):
        join(directory, core, edge)
        core.stop()
        values, began = collections.Counter(), time.time()
        for second in range(seconds):
            time.sleep(max(0, began + second - time.time()))
            otlp.send(edge, [span_of(f"service-{number}") for number in range(SERVICES)], otlp.PROTOBUF)
            reply = remote_write.post(edge, scrape(second % HOSTS, values), port=ports.OTLP_HTTP)
            assert reply.status < 300, reply
    sent = {"spans": seconds * SERVICES, "samples": seconds * METRICS * DEVICES}
    write_file(directory, "sent.json", json.dumps(sent))


def span_of(service):
    name, duration_ns = f"GET /api/{random.randrange(OPERATIONS)}", int(random.lognormvariate(17, 1))
    return otlp.Span(service, name, time.time_ns(), duration_ns, trace_id=random.getrandbits(128))


def scrape(host, values, job="node"):
    """The request with all series of one host. Half of them are counters that rise, and the others are constant."""
    now_ms, all_series = time.time_ns() // 10**6, []
    for number in range(METRICS * DEVICES):
        values[host, number] += random.randrange(100) * (number % 2)
        labels = {"device": f"dev{number % DEVICES}", "instance": f"host-{host}:9100", "job": job}
        labels = {"__name__": f"node_metric_{number // DEVICES}_total", **labels}
        all_series.append(remote_write.series(labels, [(now_ms, values[host, number])]))
    return b"".join(all_series)


def catch_up(core, edge, kills):
    """Starts the edge, and returns the seconds until its outbox is empty."""

    def gauge(name):
        return edge.counters(f"^tributary_edge_{name}$")

    began = time.monotonic()
    edge.start(PATIENCE_SECONDS)
    waiting = eventually(lambda: gauge("outbox_messages"))
    for node, share in ((edge, 2 / 3), (core, 1 / 3)) if kills else ():
        eventually(lambda most=share * waiting: gauge("outbox_messages") <= most, PATIENCE_SECONDS, every=0.5)
        node.kill()
        node.start(PATIENCE_SECONDS)
    eventually(lambda: gauge("batches_acked_total") and not gauge("outbox_messages"), PATIENCE_SECONDS, every=0.5)
    return time.monotonic() - began


def stored_in(core):
    samples = (f"sum(count_over_time(node_metric_{number}_total[30d]))" for number in range(METRICS))
    return {
        "spans": round(total(core.query(f"sum(increase({CALLS}[30d]))"))),
        "samples": round(sum(total(core.query(query)) for query in samples)),
    }
