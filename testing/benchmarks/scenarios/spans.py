"""CPU time and memory for the same spans, beside the OpenTelemetry Collector with `span_metrics`."""

import collections
import contextlib
import statistics
import time

from testing.benchmarks.common import expected_totals, load, print_comparison, print_comparison_head, stored_totals
from testing.harness import processes
from testing.harness.peers.collector import collector, scrape
from testing.harness.server import Server
from testing.harness.waiting import eventually

# The generator's flags. Without them it sends 1,000 groups over gRPC, 512 spans per request, as fast as possible.
SCENARIOS = {
    "512": [],
    "50": ["--spans", "50"],
    "gzip": ["--gzip"],
    "zstd": ["--zstd"],
    "http": ["--protocol", "http"],
    "20k": ["--groups", "20000"],
    **{f"steady-{rate}k": ["--rate", f"{rate}000"] for rate in (10, 50, 100)},
    "idle": None,
}
WARM_UP_SECONDS = 3
# After a round, Tributary still has to flush its last window, and the Collector to export its metrics.
SETTLE_SECONDS = 17


def add_arguments(parser):
    parser.add_argument("scenarios", nargs="*", default=["512", "steady-100k"], help=" ".join(SCENARIOS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=30, help="the duration of the load in a round")
    parser.add_argument(
        "--encoder", default="pdata", help="pdata (the Collector), go, java, python, javascript or rust"
    )
    parser.add_argument("--dimensions", nargs="+", default=[], help="attributes to count by, in place of the defaults")
    parser.add_argument(
        "--gogc",
        default="400",
        help="by how many percent the Collector's heap grows before Go collects its garbage; Go's own default is 100",
    )
    parser.add_argument("--alone", action="store_true", help="leaves out the Collector")


def main(options, directory, _):
    for name, flags in [(name, SCENARIOS[name]) for name in options.scenarios]:
        with contextlib.ExitStack() as running:
            config = {"edge": {"dimensions": options.dimensions}} if options.dimensions else {}
            sides = [running.enter_context(Server(directory / name, config=config))]
            sides[0].start()
            if not options.alone:
                tuning = {"GOGC": options.gogc}
                peer = collector(directory, {}, dimensions=options.dimensions, batches=True, environment=tuning)
                sides.append(running.enter_context(peer))
            if flags is None:
                figures = idle(sides, options.seconds)
            else:
                # The recordings of the encoders have a fixed number of groups.
                figures = loaded(
                    sides, options, flags if "--groups" in flags else ["--encoder", options.encoder, *flags]
                )
            print_comparison_head(name, len(sides) > 1 and "Collector")
            for what, values in figures.items():
                print_comparison(what, *values)


def cpu_seconds(side):
    return processes.cpu_seconds(side.process.pid)


def idle(sides, seconds):
    time.sleep(WARM_UP_SECONDS)
    before = list(map(cpu_seconds, sides))
    time.sleep(seconds)
    return {
        "CPU, % of a core": [100 * (cpu_seconds(side) - began) / seconds for side, began in zip(sides, before)],
        "memory, MiB": [processes.memory_mib(side.process.pid, "VmRSS") for side in sides],
    }


def loaded(sides, options, flags):
    """Loads the sides in turn, checks their totals, and returns the medians of the rounds."""
    tallies = {side: [load(side, WARM_UP_SECONDS, *flags)["tally"]] for side in sides}
    rounds = collections.defaultdict(lambda: {side: [] for side in sides})
    for _ in range(options.rounds):
        for side in sides:
            before, report = cpu_seconds(side), load(side, options.seconds, *flags)
            time.sleep(SETTLE_SECONDS)
            tallies[side].append(report["tally"])
            rounds["CPU-s per million spans"][side].append((cpu_seconds(side) - before) / report["acked_spans"] * 1e6)
            rounds["spans/s"][side].append(float(report["spans_per_second"]))
            for quantile in ("p50", "p99"):
                rounds[f"{quantile} of acknowledgements, ms"][side].append(float(report["ack_ms"][quantile]))
    figures = {what: [statistics.median(values[side]) for side in sides] for what, values in rounds.items()}
    figures["peak memory, MiB"] = [processes.memory_mib(side.process.pid, "VmHWM") for side in sides]
    for side, totals in zip(sides, (stored_totals, scraped_totals)):
        eventually(lambda side=side, totals=totals: totals(side) == expected_totals(tallies[side]), every=1)
    return figures


def scraped_totals(client):
    totals = collections.Counter()
    for labels, value in scrape(client):
        if "le" in labels:
            totals[float(labels["le"])] += value
        elif labels["__name__"].endswith("_calls_total"):
            totals[labels["service_name"]] += value
    return totals
