"""A user who opens one shipped dashboard after the other, each on a core without a fault."""

import itertools
import random
from functools import partial

from testing.benchmarks.scenarios.company.browser import Browser
from testing.benchmarks.scenarios.company.dashboards import Dashboard
from testing.benchmarks.scenarios.company.run import SERVICE
from testing.benchmarks.scenarios.soak.report import time_of_day
from testing.harness import grafana
from testing.harness.traffic import HOUR, MINUTE

INTERVAL_SECONDS = 30
HOURS = 1, 6, 24
# No sender calls a language model.
WITHOUT_DATA = "models"


class Viewer:
    def __init__(self, run):
        self.run = run
        self.times_ms = []
        run.in_background("dashboards are opened up to the end", self.keep_viewing)

    def keep_viewing(self):
        run = self.run
        views = itertools.cycle(itertools.product(HOURS, map(Dashboard, grafana.FILES)))
        for second in run.ticks(INTERVAL_SECONDS):
            if run.clock.now() < second + INTERVAL_SECONDS:
                self.view(random.choice(run.healthy_cores()), *next(views))

    def view(self, core, hours, dashboard):
        run = self.run
        began = run.clock.now()
        browser = PanelBrowser(core)  # Without API keys, the cluster's own metrics are in the default tenant too.
        service = dashboard.selections(SERVICE)[0]
        browser.open(partial(dashboard.open, seconds=hours * HOUR, service=service, clock=run.clock.now))
        if run.is_faulty(core, since=began):
            return
        self.times_ms += [ms for ms, _ in browser.times]
        subject = f"`{dashboard.name}` over {hours} h on {core.name} at {time_of_day(began)}"
        with run.check("dashboards get data, and no query is refused", subject) as result:
            result.measured = f"{len(self.times_ms):,} requests, the slowest {max(self.times_ms, default=0):,.0f} ms"
            assert not browser.refusals, browser.refusals
            assert browser.has_data or dashboard.name == WITHOUT_DATA, "all panels are empty"
        if not run.faults_between(began - MINUTE, run.clock.now()):
            with run.check("dashboards get no warning without a fault", subject):
                assert not browser.warnings, browser.warnings


class PanelBrowser(Browser):
    has_data = False

    def get(self, path, **form):
        data = super().get(path, **form)
        if path == "query_range" and data["result"]:
            self.has_data = True
        return data
