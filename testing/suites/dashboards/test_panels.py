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

from testing.harness import ROOT, processes, tools, write_file
from testing.harness.local_cluster import local_cluster
from testing.harness.waiting import eventually

FILES = sorted((ROOT / "deploy/grafana/dashboards").glob("*.json"))


def test_dashboards_compile_as_grafanas_types(tmp_path):
    """Each file becomes a TypeScript literal with the same line numbers. schema.ts lists the kinds of panels."""
    modules = tools.node_modules("grafana-schema", ["@grafana/schema@12.2.0", "typescript@5.9.3"])
    sources = [shutil.copy(Path(__file__).with_name("schema.ts"), tmp_path)]
    for file in FILES:
        literal = f"export const dashboard: import('./schema').Dashboard = {file.read_text()}"
        sources.append(write_file(tmp_path, f"{file.name}.ts", literal))
    types = modules / "@grafana/schema/dist/types"
    paths = {"@grafana/schema": [types / "index.d.ts"], "panels/*": [types / "raw/composable/*"]}
    options = {"strict": True, "noEmit": True, "skipLibCheck": True, "lib": ["es2020"], "types": [], "paths": paths}
    write_file(tmp_path, "tsconfig.json", {"compilerOptions": options, "files": sources})
    assert FILES
    processes.run([modules / ".bin/tsc"], cwd=tmp_path)


@pytest.fixture(scope="module")
def core(directory):
    with local_cluster(directory, 3, 2, "--demo", config={"store": {"shards": 4}}) as (core, *_):
        # The metrics of a tenant's limits exist only if it has some.
        tenant = {"name": "default", "limits": {"groups": 10000, "spans_per_second": 10000}}
        core.ctl("status", "--wait")
        core.ctl("tenant", "apply", write_file(directory, "tenant.yaml", tenant))
        yield core


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_each_variable_and_panel_has_data(core, file):
    dashboard = json.loads(file.read_text())
    variables = {"__rate_interval": "1m", "__range": "30m", "__interval": "15s", "__interval_ms": "15000"}

    def filled(text):
        return re.sub(r"\$\{(\w+)(?::\w+)?\}|\$(\w+)", lambda name: variables.get(name[1] or name[2], name[0]), text)

    # Variables get the value that they have when the dashboard is opened, or else their last value.
    for variable in dashboard.get("templating", {}).get("list", []):
        value = str(variable.get("current", {}).get("value", ""))
        if variable["type"] == "query":
            query = variable["query"]
            value = await_values(core, filled(query["query"] if isinstance(query, dict) else query)) or value
        variables[variable["name"]] = (variable.get("allValue") or ".*") if variable.get("includeAll") else value
    for panel in panels(dashboard):
        for target in panel.get("targets", []):
            await_data(core, target | {"expr": filled(target["expr"])})


def panels(parent):
    for panel in parent.get("panels", []):
        yield panel
        yield from panels(panel)


def await_values(core, query):
    """Waits until the query of a variable has results. For `label_values`, returns the last one."""
    if found := re.fullmatch(r"label_values\((?:(.+),)?\s*(\w+)\)", query):
        selector = {"match[]": found[1]} if found[1] else {}
        return eventually(lambda: core.api(f"label/{found[2]}/values", **selector)["data"])[-1]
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
