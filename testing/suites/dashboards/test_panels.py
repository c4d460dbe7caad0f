"""The dashboards in deploy/grafana fit Grafana's types, and all their queries return data.

Grafana itself does not run, so this does not show how the panels look.
"""

import json
import math
import re
import shutil
import time
from pathlib import Path

import pytest

from testing.harness import grafana, processes, tools, write_file
from testing.harness.local_cluster import local_cluster
from testing.harness.waiting import eventually


def test_dashboards_compile_as_grafanas_types(tmp_path):
    """Each file becomes a TypeScript literal with the same line numbers. schema.ts lists the kinds of panels."""
    modules = tools.node_modules("grafana-schema", ["@grafana/schema@13.2.3", "typescript@7.1.2"])
    sources = [shutil.copy(Path(__file__).with_name("schema.ts"), tmp_path)]
    for file in grafana.FILES:
        literal = f"export const dashboard: import('./schema').Dashboard = {file.read_text()}"
        sources.append(write_file(tmp_path, f"{file.name}.ts", literal))
    types = modules / "@grafana/schema/dist/types"
    paths = {"@grafana/schema": [types / "index.d.ts"], "panels/*": [types / "raw/composable/*"]}
    options = {"strict": True, "noEmit": True, "skipLibCheck": True, "lib": ["es2020"], "types": [], "paths": paths}
    write_file(tmp_path, "tsconfig.json", {"compilerOptions": options, "files": sources})
    assert grafana.FILES
    processes.run([modules / ".bin/tsc"], cwd=tmp_path)


@pytest.fixture(scope="module")
def core(directory):
    with local_cluster(directory, 3, 2, "--demo", config={"store": {"shards": 4}}) as (core, *_):
        # The metrics of a tenant's limits exist only if it has some.
        limits = {"label_sets": 10000, "spans_per_second": 10000}
        prices = [{"model": "large-model", "input": 3, "output": 15}]
        tenant = {"name": "default", "limits": limits, "metrics": {"prices": prices}}
        core.ctl("status", "--wait")
        core.ctl("tenant", "apply", write_file(directory, "tenant.yaml", tenant))
        yield core


@pytest.mark.parametrize("file", grafana.FILES, ids=lambda file: file.stem)
def test_each_variable_and_panel_has_data(core, file):
    dashboard = json.loads(file.read_text())
    variables = {"__rate_interval": "1m", "__range": "30m", "__interval": "15s", "__interval_ms": "15000"}

    # Variables get the value that they have when the dashboard is opened, or else their last value.
    for variable in dashboard.get("templating", {}).get("list", []):
        value = str(variable.get("current", {}).get("value", ""))
        if variable["type"] == "query":
            value = await_values(core, grafana.filled(grafana.query_of(variable), variables)) or value
        variables[variable["name"]] = (variable.get("allValue") or ".*") if variable.get("includeAll") else value
    for panel in grafana.panels(dashboard):
        for target in panel.get("targets", []):
            await_data(core, target | {"expr": grafana.filled(target["expr"], variables)})


@pytest.mark.parametrize("name", ["service", "services", "regions"])
def test_annotations_show_the_incident_of_the_demo_and_the_deployment_that_caused_it(core, name):
    [file] = (file for file in grafana.FILES if file.stem == name)
    variables = {"__interval": "1m", "service": "payment", "services": ".*"}
    for annotation in json.loads(file.read_text())["annotations"]["list"]:
        expr, now = grafana.filled(annotation["expr"], variables), int(time.time())
        found = eventually(lambda expr=expr, now=now: core.query_range(expr, now - 45 * 60, now, 60), 180, every=1)
        assert any("payment" in dict(labels).values() for labels in found), found


def await_values(core, query):
    """Waits until the query of a variable has results. For `label_values`, returns the last one."""
    if found := grafana.label_values(query):
        path, selector = found
        return eventually(lambda: core.api(path, **selector)["data"])[-1]
    return await_data(core, {"expr": re.fullmatch(r"query_result\((.+)\)", query, re.S)[1], "instant": True})


def await_data(core, target):
    """Repeats the requests that Grafana sends for a target until they return data."""

    def has_data():
        expr, now = target["expr"], int(time.time())
        if target.get("instant"):
            values = core.query(expr).values()
        else:
            values = [value for points in core.query_range(expr, now - 60, now, 10).values() for _, value in points]
        assert any(map(math.isfinite, values)), f"no data: {expr}"
        if target.get("exemplar"):
            assert core.api("query_exemplars", query=expr, start=now - 60, end=now)["data"], f"no exemplars: {expr}"
        return True

    eventually(has_data, every=1)
