"""How well templates of span names are learned, and what applying them costs.

Each source of names has a cluster of its own, with one core, two edges and the default configuration.
"""

import contextlib
import itertools
import statistics
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.templates.routes import DESCRIPTIONS, Routes, download
from testing.benchmarks.verdicts import Verdicts
from testing.harness import traffic
from testing.harness.client import CALLS, by_label, total
from testing.harness.cluster import Cluster
from testing.harness.traffic import MINUTE, each_second

SPANS_PER_SECOND = 1000
HONEST_NAMES = 800
# Names have stopped growing if few were added in the last minutes, and hardly any span has lost its name.
LAST_MINUTES = 3
# The spans of the final minute state their true route in this default dimension.
TRUTH = "service.version"


def add_arguments(parser):
    parser.add_argument("--only", nargs="+", choices=DESCRIPTIONS, default=list(DESCRIPTIONS))
    parser.add_argument("--minutes", type=int, default=15)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--value-exponent", type=float, default=0, help="of Zipf's law for the values of a parameter")
    parser.add_argument("--access-log", type=Path, help="only replays this file in the Common Log Format")
    parser.add_argument("--cpu", action="store_true", help="only measures the CPU time of an edge")


def main(options, directory, _running):
    if options.cpu:
        return measure_cpu(directory)
    if options.access_log:
        return replay(options, directory)
    verdicts = Verdicts()
    with ThreadPoolExecutor(len(options.only)) as threads:
        sources = download(options.only, directory).items()
        list(threads.map(lambda source: learn(*source, options, directory, verdicts), sources))
    verdicts.rows.sort(key=lambda row: row[0].split(":")[0])
    return 0 if verdicts.print() else 1


@contextlib.contextmanager
def nodes(directory):
    """Yields the core, and a sender for each edge."""
    with Cluster(directory, "a", patience=300) as cluster:
        cluster.start()
        cluster.start(*map(cluster.add_edge, ("north", "south")))
        yield cluster.cores[0], [traffic.Sender(edge) for edge in cluster.edges]


def learn(name, routes, options, directory, verdicts):
    routes = Routes(routes, options.seed, options.value_exponent)
    seconds = options.minutes * MINUTE
    with nodes(directory / name) as (core, senders):
        for elapsed, now in enumerate(each_second(seconds + MINUTE)):
            for sender in senders:
                for truth, drawn in routes.draw(SPANS_PER_SECOND // len(senders)):
                    sender.add_names("api", [drawn], now, [(TRUTH, truth)] if elapsed >= seconds else [])
                sender.add_names("honest", [f"step {elapsed * HONEST_NAMES // seconds % HONEST_NAMES}"], now)
                sender.flush()
            if elapsed == seconds - (LAST_MINUTES - 1) * MINUTE:
                earlier_names = spans_by_name(core)
        core.await_total(f"sum({CALLS})", sum(sender.sent for sender in senders))
        new_names = len(spans_by_name(core)) - len(earlier_names)
        counted = defaultdict(dict)
        for labels, spans in core.query(
            f'sum by (span_name, service_version) ({CALLS}{{service_version!=""}})'
        ).items():
            counted[dict(labels).get("span_name", "")][dict(labels)["service_version"]] = spans
        templates = core.ctl("template", "list")
        incidents = core.api("incidents")["data"]["incidents"]
        alerts = total(core.query('count(ALERTS{alertname="TributaryTemplatesApplied"})'))

    def add_share(what, spans, least, most):
        share = spans / (MINUTE * SPANS_PER_SECOND)
        verdicts.add(f"{name}: spans {what}", f"{share:.2%}", f"{least:.0%} to {most:.0%}", least <= share <= most)

    def add_count(what, count, least, most):
        verdicts.add(f"{name}: {what}", count, f"{least} to {most}", least <= count <= most)

    print(f"{name} has {len(routes.templates)} routes, and has got {len(templates)} templates.")
    add_share("without a name", sum(counted.pop("", {}).values()), 0, 0.01)
    add_share("with their true template", sum(of.get(text, 0) for text, of in counted.items()), 0.9, 1)
    add_share("whose name has several routes", sum(sum(of.values()) for of in counted.values() if len(of) > 1), 0, 0.02)
    add_count(f"new names in the last {LAST_MINUTES} minutes", new_names, 0, len(routes.templates) // 100)
    add_count(f"templates for {HONEST_NAMES} honest names", sum(one["service"] != "api" for one in templates), 0, 0)
    add_count("incidents", len(incidents), 0, 0)
    add_count("alerts that templates apply", alerts, 1, 1)


def spans_by_name(core, matcher='service_name="api"'):
    return by_label(core.query(f'sum by (span_name) ({CALLS}{{{matcher},span_name!=""}})'), "span_name")


def replay(options, directory):
    """Sends the requests of a log once, spread over the time. A second pass then shows what has been learned."""
    lines = options.access_log.read_text(errors="replace").splitlines()
    names = [line.split('"')[1].rsplit(" HTTP/")[0] for line in lines if '"' in line]
    seconds = options.minutes * MINUTE
    with nodes(directory) as (core, senders):
        for at, (now, sender) in enumerate(zip(each_second(seconds), itertools.cycle(senders))):
            sender.add_names("api", names[at * len(names) // seconds : (at + 1) * len(names) // seconds], now)
            sender.flush()
        sender.add_names("api", names, now, [(TRUTH, "again")])
        sender.flush()
        core.await_total(f"sum({CALLS})", 2 * len(names))
        counted = spans_by_name(core, 'service_version="again"')
        print(f"{len(names)} requests with {len(set(names))} names count under {len(counted)} names.")
        print_head("template", "state", "requests")
        for template in core.ctl("template", "list"):
            print_row(f"`{template['text']}`", template["state"], counted.get(template["text"], 0))


def measure_cpu(directory, rounds=3, spans=1_000_000, batch=1000):
    templates = [f"GET /repos/*/kind{kind}/part{part}/*" for kind in range(50) for part in range(20)]
    ids = itertools.count()

    def unique():
        return [text.replace("*", str(next(ids))) for text in templates]

    loads = {
        "1,000 names without ids": ("plain", lambda: [*templates[1:], f"batch {next(ids) % 500}"]),
        "unique names, and 1,000 templates": ("api", unique),
    }
    with nodes(directory) as (core, [sender, _]):
        core.ctl("template", "pin", "--service", "api", *templates)

        def cpu_seconds(service, names):
            before = sender.server.cpu_seconds()
            for _ in range(spans // batch):
                sender.add_names(service, names(), int(time.time()))
                sender.flush()
            return sender.server.cpu_seconds() - before

        measured = [[cpu_seconds(*load) for load in loads.values()] for _ in range(rounds)]
        core.await_total(f"sum({CALLS})", sender.sent)
        assert spans_by_name(core).keys() == set(templates)
    print_head("a million spans with", "CPU-seconds of the edge")
    for what, seconds in zip(loads, zip(*measured)):
        print_row(what, statistics.median(seconds))
