"""The requests of the web UI's pages, in the order in which node/web/src makes them."""

import json
import re
import time
from functools import partial

from testing.benchmarks.scenarios.company.browser import together
from testing.benchmarks.scenarios.company.data_set import floor_to
from testing.harness.client import CALLS
from testing.harness.traffic import HOUR, MINUTE

PREFIX = CALLS.removesuffix("calls_total")
FAILED = 'status_code="STATUS_CODE_ERROR"'
STEPS = 10, 30, 60, 120, 300, 600, 1800, 3600
SELECTOR_LABELS = "deployment_environment_name, deployment_environment, service_namespace, k8s_namespace_name"
MAX_STEPS = 200
MANY_OPERATIONS = 30


class Page:
    """A page that is opened now, and shows the last `seconds`. Each subclass loads its content in `load`."""

    def __init__(self, browser, seconds, clock=time.time):
        self.get = browser.get
        self.now = floor_to(clock(), 10)
        self.step = next(step for step in STEPS if seconds / step <= MAX_STEPS)
        self.start, self.end = floor_to(self.now - seconds, self.step), floor_to(self.now, self.step)
        self.period = {"start": self.start, "end": self.now}

    def open(self):
        together(partial(self.get, "status/web_ui"), partial(self.get, "status/regions"))
        together(self.load_selectors, self.load)

    def load_selectors(self):
        start, end = floor_to(self.start, MINUTE), floor_to(self.now, MINUTE) + MINUTE
        requests = f'increase({CALLS}{{span_nested=""}}[{end - start}s])'
        self.get("query", query=f"sum by ({SELECTOR_LABELS}) ({requests}) > 0", time=end)

    def instant(self, query):
        return self.get("query", query=query, time=self.now)["result"]

    def instants(self, *queries):
        return together(*(partial(self.instant, query) for query in queries))

    def chart(self, query, offset=0):
        return self.get("query_range", query=query, start=self.start - offset, end=self.end - offset, step=self.step)


class Overview(Page):
    """The pages of incidents and of alerts each make some of these requests. The map asks for the calls too."""

    def load(self):
        together(
            partial(self.get, "services", calls="false", **self.period),
            partial(self.get, "incidents", **self.period),
            partial(self.get, "rules", type="alert"),
            partial(self.get, "slos"),
            partial(self.get, "status/rejections"),
        )


class Cluster(Page):
    def load(self):
        of_status = (partial(self.get, path) for path in ("status/cluster", "status/edges", "targets"))
        together(*of_status, partial(self.instant, f"count by (service_name) ({CALLS})"))


class Service(Page):
    """The page of a service without an incident, so that its tables have no period before a change."""

    def __init__(self, browser, seconds, service, clock=time.time):
        super().__init__(browser, seconds, clock)
        self.service, self.of_service = service, f'service_name="{service}"'
        self.of_requests = f'{self.of_service}, span_nested=""'

    def load(self):
        *_, causes = together(
            self.load_graphs,
            self.load_tables,
            self.load_instances,
            partial(self.get, "rules", type="alert"),
            partial(self.get, "slos", service=self.service),
            partial(self.get, "causes", service=self.service, **self.period),
        )
        if causes["offset"]:
            together(*(partial(self.chart, query, causes["offset"] // 1000) for query in self.main_lines()))

    def load_graphs(self):
        scope = {
            "match[]": f"{CALLS}{{{self.of_requests}}}",
            "start": floor_to(self.start, HOUR),
            "end": floor_to(self.end, MINUTE) + MINUTE,
        }
        *_, operations = together(
            partial(self.get, "labels", **scope),
            partial(self.get, "label/region/values", **scope),
            partial(self.get, "label/span_name/values", **scope, limit=MANY_OPERATIONS),
        )
        buckets = self.rate("latency_bucket", "le")
        lines = [
            *self.main_lines(),
            f"histogram_quantile(0.5, {buckets})",
            f"histogram_quantile(0.99, {buckets})",
            f"{self.rate('latency_sum')} / {self.rate('latency_count')}",
            self.rate("calls_total", "service_version"),
        ]
        model_calls = self.increase("model_calls_total", self.of_service, "gen_ai_request_model")
        tokens = self.increase("input_tokens_total", self.of_service, "gen_ai_request_model")
        together(
            *(partial(self.chart, query) for query in lines),
            partial(
                self.get, "heatmap", match=f"{{{self.of_requests}}}", start=self.start, end=self.end, step=self.step
            ),
            partial(self.load_exemplars, len(operations) == MANY_OPERATIONS),
            partial(self.instant, f"{model_calls} > 0 or 0 * ({tokens} > 0)"),
        )

    def main_lines(self):
        requests, failures = self.rate("calls_total"), self.rate("calls_total", more=f", {FAILED}")
        p95 = f"histogram_quantile(0.95, {self.rate('latency_bucket', 'le')})"
        return f"({failures} or 0 * {requests}) / {requests}", p95, requests

    def load_exemplars(self, has_many_operations):
        matchers = self.of_requests
        if has_many_operations:
            requests, failures, _, p95 = self.figures("", matchers, "span_name")
            leading = self.instants(f"topk(5, {failures} > 0)", f"topk(5, {p95} > 0)", f"topk(16, {requests} > 0)")
            matchers += f", {any_operation([series for found in leading for series in found], 15)}"
        self.get("query_exemplars", query=f"{CALLS}{{{matchers}}}", **self.period)

    def load_tables(self):
        """The tables of operations wait for the service's overview, which says whether there is a change."""
        self.get("services", service=self.service, **self.period)
        together(self.load_operations, self.load_dependencies)

    def load_operations(self):
        by = "span_name, span_kind"
        active = f"({self.increase('calls_total', self.of_requests, by)} > 0)"
        ranked, _ = self.instants(f"topk(20, {active} or 0 * {active})", f"count({active} or {active})")
        self.instants(*self.figures("", f"{self.of_requests}, {any_operation(ranked, 20)}", by))

    def load_dependencies(self):
        matchers, by = f'{self.of_service}, span_kind!="SPAN_KIND_CONSUMER"', "span_name, peer"
        busiest = self.instant(f"topk(30, {self.increase('dependency_calls_total', matchers, by)} > 0)")
        self.instants(*self.figures("dependency_", f"{matchers}, {any_operation(busiest, 30)}", by))

    def load_instances(self):
        by = "instance, host_name, region, service_version"
        requests, failures, _, p95 = self.figures("instance_", self.of_requests, by)
        self.instant(f"{requests} > 0")
        self.instants(failures, p95)

    def figures(self, family, matchers, by):
        """The queries for the requests, the failures, the total duration and the p95 of a table's rows."""
        return (
            self.increase(f"{family}calls_total", matchers, by),
            self.increase(f"{family}calls_total", f"{matchers}, {FAILED}", by),
            self.increase(f"{family}latency_sum", matchers, by),
            f"histogram_quantile(0.95, {self.increase(f'{family}latency_bucket', matchers, f'{by}, le')})",
        )

    def increase(self, metric, matchers, by):
        return f"sum by ({by}) (increase({PREFIX}{metric}{{{matchers}}}[{self.now - self.start}s]))"

    def rate(self, metric, by="", more=""):
        seconds = max(self.step, min(3 * self.step, MINUTE))
        return f"sum by ({by}) (rate({PREFIX}{metric}{{{self.of_requests}{more}}}[{seconds}s]))"


def any_operation(series, limit):
    """A matcher for the first operations of these series."""
    names = list(dict.fromkeys(one["metric"]["span_name"] for one in series))[:limit]
    assert names, "the service has no operations"
    patterns = (re.sub(r"[\\^$.*+?()[\]{}|]", r"\\\g<0>", name) for name in sorted(names))
    return f"span_name=~{json.dumps('|'.join(patterns))}"
