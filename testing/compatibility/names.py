"""The public names, from the pages of the reference that tests keep current, and from the built-in alerts."""

import re

from testing.harness import ROOT


def public_names(root=ROOT):
    """Lines such as `setting edge.window` and `flag tributary dev --demo`."""
    names = set()
    for kind, read, path in (
        ("setting", _settings, "docs/reference/configuration.md"),
        ("command", _commands, "docs/reference/commands.md"),
        ("flag", _flags, "docs/reference/commands.md"),
        ("variable", _variables, "docs/reference/commands.md"),
        ("route", _routes, "docs/reference/routes.md"),
        ("metric", _metrics, "docs/reference/metrics.md"),
        ("alert", _alerts, "deploy/alerts/tributary.yml"),
    ):
        found = {f"{kind} {name}" for name in read((root / path).read_text())}
        assert found, f"{path} has no {kind} in the expected format"
        names |= found
    return names


def _settings(page):
    path = []
    defaults = page.split("```yaml")[1].split("```")[0]
    for indentation, name, value in re.findall(r"^( *)(\w+):(.*)", defaults, re.M):
        path[len(indentation) // 2 :] = [name]
        if value:
            yield ".".join(path)


def _commands(page):
    return re.findall(r"^## `(.+)`", page, re.M)


def _flags(page):
    for title, text in _sections(page):
        command = title.strip("`") if title.startswith("`") else "tributary ctl"
        yield from (f"{command} {flag}" for flag in re.findall(r"^\| `(--[\w-]+)", text, re.M))


def _variables(page):
    return re.findall(r"\bTRIBUTARY_\w+", page)


def _routes(page):
    for title, text in _sections(page):
        for path, methods in re.findall(r"^\| `(/.*?)` \| (.+?) \|", text, re.M):
            port = re.search(r"\d+", title)[0]
            yield from (f"{port} {path} {method}" for method in methods.split(", "))


def _metrics(page):
    return map(" ".join, re.findall(r"^\| `(\w+)` \| (counter|gauge|histogram) \|", page, re.M))


def _alerts(rules):
    return re.findall(r"- alert: (\w+)", rules)


def _sections(page):
    return [section.split("\n", 1) for section in page.split("\n## ")[1:]]
