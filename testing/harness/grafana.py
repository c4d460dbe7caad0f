"""The dashboards in deploy/grafana, and what Grafana makes of their variables."""

import re

from testing.harness import ROOT

FILES = sorted((ROOT / "deploy/grafana/dashboards").glob("*.json"))


def panels(parent):
    """The panels of a dashboard, also those within rows."""
    for panel in parent.get("panels", []):
        yield panel
        yield from panels(panel)


def filled(text, variables):
    """Replaces `$name`, `${name}` and `${name:format}` by the values of these variables."""
    return re.sub(r"\$\{(\w+)(?::\w+)?\}|\$(\w+)", lambda name: variables.get(name[1] or name[2], name[0]), text)


def query_of(variable):
    query = variable["query"]
    return query["query"] if isinstance(query, dict) else query


def label_values(query):
    """The path below /api/v1 and the parameters for a variable's `label_values(…)`. None for other queries."""
    if found := re.fullmatch(r"label_values\((?:(.+),)?\s*(\w+)\)", query):
        return f"label/{found[2]}/values", {"match[]": found[1]} if found[1] else {}
