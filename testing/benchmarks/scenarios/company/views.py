"""The time of the first view of the web UI's pages, and the names on the service map."""

import time
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.promql import milliseconds
from testing.benchmarks.scenarios.company import web_ui
from testing.benchmarks.scenarios.company.browser import Browser
from testing.benchmarks.scenarios.company.queries import request_rate
from testing.benchmarks.scenarios.company.run import SERVICE
from testing.harness.traffic import HOUR

SLOWEST_REQUESTS = 3
SERVICE_PAGE = "a service's page"


def measure(run):
    core, unit, view_ms = run.core, request_rate(1), run.data_set.goals.view_ms
    theirs = [] if view_ms else [partial(milliseconds, run.victoria_metrics, unit.path(run.end))]
    views = {
        "the overview": lambda browser: web_ui.Overview(browser, HOUR).open(),
        SERVICE_PAGE: lambda browser: web_ui.Service(browser, HOUR, SERVICE).open(),
        "`/api/v1/slos`": lambda browser: browser.get("slos"),
    }
    browsers = {}

    def ours(name):
        browsers[name], began = Browser(core), time.monotonic()
        views[name](browsers[name])
        return 1000 * (time.monotonic() - began)

    times = run.medians(*(partial(ours, name) for name in views), *theirs)
    print_head("first view of the last hour", "ms", "requests", "the slowest of them in the last round")
    if theirs:
        print_row(f"VictoriaMetrics's {unit.what}", times[-1], 1, "")
    for name, median in zip(views, times):
        slowest = sorted(browsers[name].times, reverse=True)[:SLOWEST_REQUESTS]
        paths = "; ".join(f"{what.split()[0]} {ms:,.0f} ms" for ms, what in slowest)
        print_row(name, median, len(browsers[name].times), paths)
        if not view_ms:
            run.verdicts.add_comparison(name, median, times[-1], f"VictoriaMetrics's {unit.what}")
        elif name != SERVICE_PAGE:
            run.verdicts.add_limit(name, median, view_ms)
    Browser(core).open(count_callees)


def count_callees(browser):
    """A pod has no name until one of its calls has become an exemplar, so a few new ones lack it."""
    calls = browser.get("services", **web_ui.Page(browser, HOUR).period)["calls"]
    print_head("callees on the map", "number", "addresses", "calls")
    for what, kind in ("named as services", "service"), ("only known by their address", "host"):
        own = [call for call in calls if call["calleeKind"] == kind]
        addresses = {peer for call in own for peer in call["peers"] if peer.startswith("10.")}
        requests = round(sum(call["requests"] for call in own))
        print_row(what, len({call["callee"] for call in own}), len(addresses), f"{requests:,}")
    for warning, _ in browser.warnings:
        print(f"\nThe map has a warning: {warning}")
