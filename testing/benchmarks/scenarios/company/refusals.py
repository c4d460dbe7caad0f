"""Opens every page and shipped dashboard, and looks for requests and rules that are refused."""

import time
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.company import rules, web_ui
from testing.benchmarks.scenarios.company.browser import Browser
from testing.benchmarks.scenarios.company.dashboards import Dashboard
from testing.benchmarks.scenarios.company.run import SERVICE
from testing.harness import grafana
from testing.harness.traffic import HOUR

HOURS = 1, 6, 24
LARGEST_SERVICE = "svc-000"
MAX_EXAMPLES = 20


def check(run):
    core = run.core
    for threads in run.options.threads:
        requirement = f"no rule, panel or page is refused with {threads} query threads"
        if not core.use_threads(threads):
            run.verdicts.add(requirement, "not measured: the binary lacks `query.threads`", "none", False)
            continue
        browsers = open_all(core)
        refused = [refusal for browser in browsers for refusal in browser.refusals]
        requests, failures = len(refused) + sum(len(browser.times) for browser in browsers), rules.failures(core)
        print_examples("Refused", refused + failures)
        print_examples("Warnings", [warning for browser in browsers for warning in browser.warnings])
        measured = f"{len(refused)} of {requests} requests, {len(failures)} failures of rules"
        run.verdicts.add(requirement, measured, "none", not refused and not failures)


def open_all(core):
    """Returns the browser of each view."""
    views = {
        "the overview": ("default", partial(open_page, web_ui.Overview)),
        "the page of the cluster": ("default", partial(open_page, web_ui.Cluster)),
    }
    for service in LARGEST_SERVICE, SERVICE:
        views[f"the page of {service}"] = "default", partial(open_page, web_ui.Service, service=service)
    for dashboard in map(Dashboard, grafana.FILES):
        for service in dashboard.selections(LARGEST_SERVICE):
            name = f"the dashboard `{dashboard.name}` of {service or 'all'}"
            views[name] = dashboard.tenant, partial(dashboard.open, service=service)

    browsers = []
    print_head(f"view with {core.threads} query threads, ms", *(f"{hours} h" for hours in HOURS))
    for name, (tenant, view) in views.items():
        cells = []
        for hours in HOURS:
            browser, began = Browser(core, tenant), time.monotonic()
            browser.open(partial(view, seconds=hours * HOUR))
            cells.append(f"{len(browser.refusals)} refused" if browser.refusals else 1000 * (time.monotonic() - began))
            browsers.append(browser)
        print_row(name, *cells)
    return browsers


def open_page(page, browser, **parameters):
    page(browser, **parameters).open()


def print_examples(title, problems):
    """Prints each different problem with one request that had it."""
    if problems:
        print(f"\n{title}: {len(problems)}.\n")
    for problem, request in list(dict(problems).items())[:MAX_EXAMPLES]:
        print(f"- {problem}: `{request}`", flush=True)
