"""Whether a core with a long history is as quick and as small as one with the same traffic on its second day."""

import time
from dataclasses import replace
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.promql import Query, milliseconds, p99
from testing.benchmarks.scenarios.company import rules
from testing.benchmarks.scenarios.company.core import PATIENCE_SECONDS
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.benchmarks.scenarios.company.queries import graph, rate, request_rate
from testing.benchmarks.scenarios.company.run import Run
from testing.harness.traffic import DAY
from testing.harness.waiting import eventually

MAX_RATIO = 1.5
MAX_YEAR_MS = 1000
OF_THE_LAST_HOUR = (
    request_rate(1),
    graph("p99 by service", p99(), 1),
    graph("request rate by service and version", rate("service_name, service_version"), 1),
)


def measure(run):
    young = Run(replace(run.data_set, seconds=2 * DAY), run.options, run.directory, run.running)
    # Both histories are written first, so that both cores get about the same spans through their edges.
    for core in run.loaded_core, young.loaded_core:
        core.load_history(fresh=False)
    cores = run.core, young.core
    days = run.data_set.seconds // DAY

    def compare(what, figures, unit):
        print_row(f"{what}, {unit}", *figures, figures[0] / figures[1])
        run.verdicts.add_comparison(f"after {days} days: {what}", *figures, "the second day", MAX_RATIO, unit)

    print_head("with the same traffic", f"after {days} days", "after 2 days", "ratio")
    restarts = run.medians(*(partial(restart_ms, core, run.end) for core in cores))
    compare("a restart after `kill -9`, up to the first answer", restarts, "ms")
    for core in cores:
        core.await_steady_state()
        rules.await_evaluations(core, core.started_at)
    for query in OF_THE_LAST_HOUR:
        compare(query.what, run.medians(*(partial(milliseconds, core, query.path(run.end)) for core in cores)), "ms")
    compare("peak memory", [core.memory_mib("VmHWM") for core in cores], "MiB")

    days = min(days - 1, 365)
    query = Query(f"p99 by service over {days} days, in steps of a day", p99(range="1d"), days * DAY, DAY)
    [median] = run.medians(partial(milliseconds, run.core, query.path(floor_to(run.end, DAY))))
    run.verdicts.add_limit(query.what, median, MAX_YEAR_MS)


def restart_ms(core, end):
    core.kill()
    began = time.monotonic()
    core.restart()
    eventually(partial(milliseconds, core, request_rate(1).path(end)), PATIENCE_SECONDS, every=0.02)
    return 1000 * (time.monotonic() - began)
