"""Queries, pages and SLOs with the data of a company, beside VictoriaMetrics and ClickHouse.

The data is kept between runs, and traffic and rules go on while it is measured. The last table says for each
requirement whether it holds, and the exit code is 1 unless all do.
"""

from testing.benchmarks.scenarios.company import (
    ageing,
    detection,
    explosion,
    fortnight,
    idle,
    ingest,
    midnight,
    operations,
    queries,
    recording_rules,
    refusals,
    sizes,
    stragglers,
    views,
)
from testing.benchmarks.scenarios.company.data_set import DATA_SETS
from testing.benchmarks.scenarios.company.run import STORES, Run

PARTS = {
    "total": sizes.check_total,
    "idle": idle.measure,
    "rates": queries.measure_rates,
    "recording-rules": recording_rules.measure,
    "p99": queries.measure_p99,
    "pages": views.measure,
    "others": queries.measure_others,
    "label-sets": queries.measure_label_sets,
    "sizes": sizes.measure,
    "refusals": refusals.check,
    "detection": detection.measure,
    "ageing": ageing.measure,
    "operations": operations.measure,
    "ingest": ingest.measure,
    "midnight": midnight.measure,
    "explosion": explosion.measure,
    "fortnight": fortnight.measure,
    "stragglers": stragglers.measure,
}


def add_arguments(parser):
    parser.add_argument("--data-set", choices=DATA_SETS, default="day")
    parser.add_argument("--only", nargs="+", choices=PARTS, help="runs these parts, in place of the data set's")
    parser.add_argument("--prepare", nargs="*", choices=STORES, help="only loads these stores, or all")
    parser.add_argument("--fresh", action="store_true", help="loads Tributary's data anew")
    parser.add_argument("--rounds", type=int, default=5, help="how often each request is timed at least")
    parser.add_argument("--threads", type=int, nargs="+", default=[2, 32], help="query threads for the part `refusals`")
    parser.add_argument("--speed", type=int, default=12, help="seconds of past spans that are sent in one second")
    parser.add_argument("--hours", type=float, help="the hours of spans for the part `ingest`, in place of a day")
    parser.add_argument("--baseline", help="another binary of Tributary, with which the part `ingest` compares")
    parser.add_argument("--minutes", type=int, default=20, help="how long the part `midnight` goes on after midnight")


def main(options, directory, running):
    run = Run(DATA_SETS[options.data_set], options, directory, running)
    if options.prepare is not None:
        for store in options.prepare or STORES:
            run.prepare(store)
        return 0
    for part in options.only or run.data_set.parts:
        PARTS[part](run)
    return 0 if run.verdicts.print() else 1
