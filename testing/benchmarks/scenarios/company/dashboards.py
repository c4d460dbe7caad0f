"""The requests that Grafana makes for a shipped dashboard."""

import json
import time
from functools import partial

from testing.benchmarks.scenarios.company.browser import together
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.harness import grafana

SCREEN_PIXELS, GRID_COLUMNS = 1920, 24
# The least step is the `timeInterval` of the shipped data source.
STEPS = 10, 15, 20, 30, 60, 120, 300, 600, 900, 1200, 1800, 3600
SERVICE_VARIABLES = "service", "services"


class Dashboard:
    def __init__(self, file):
        self.name, self.content = file.stem, json.loads(file.read_text())
        self.variables = self.content["templating"]["list"]
        self.tenant = "system" if any(variable["name"] == "system" for variable in self.variables) else "default"

    def selections(self, service):
        """The services with which it can be opened. None stands for all."""
        choice = next((variable for variable in self.variables if variable["name"] in SERVICE_VARIABLES), None)
        if not choice:
            return [None]
        return [None, service] if choice.get("includeAll") else [service]

    def open(self, browser, seconds, service, clock=time.time):
        """Sends the queries of all variables and panels."""
        now, values, requests = int(clock()), {"__range": f"{seconds}s"}, []
        for variable in self.variables:
            if variable["type"] == "query":
                path, selector = grafana.label_values(grafana.filled(grafana.query_of(variable), values))
                requests.append(partial(browser.get, path, **selector, start=now - seconds, end=now))
            if variable["name"] in SERVICE_VARIABLES and service:
                values[variable["name"]] = service
            else:
                values[variable["name"]] = variable.get("allValue") or variable["current"]["value"]
        for panel in grafana.panels(self.content):
            for target in panel.get("targets", []):
                for path, form in sent(panel, target, values, seconds, now):
                    requests.append(partial(browser.get, path, **form))
        together(*requests)


def sent(panel, target, values, seconds, now):
    """Yields the path and the parameters of each request for one query of a panel."""
    points = panel.get("maxDataPoints") or SCREEN_PIXELS * panel["gridPos"]["w"] / GRID_COLUMNS
    step = min(STEPS, key=lambda step: abs(step - seconds / points))
    intervals = {"__interval": f"{step}s", "__rate_interval": f"{max(step + STEPS[0], 4 * STEPS[0])}s"}
    query, end = grafana.filled(target["expr"], values | intervals), floor_to(now, step)
    if target.get("instant"):
        yield "query", {"query": query, "time": now}
    else:
        yield "query_range", {"query": query, "start": end - seconds, "end": end, "step": step}
    if target.get("exemplar"):
        yield "query_exemplars", {"query": query, "start": end - seconds, "end": end}
