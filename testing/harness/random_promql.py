"""Random PromQL queries, and the samples that they ask about.

The queries avoid what has no single right answer, such as the series that `topk` keeps among equal values.
"""

import math

from testing.harness.remote_write import STALE

METRICS = "work_total", "level", "wait_bucket"
JOBS = "api", "db", "GET /users/{id}", "café", "<init>", "a&b", "a.b"
BOUNDS = "0.5", "2", "8", "+Inf"

PATTERNS = (
    *("api|db", "(api|a.b)", ".*", ".+", "a.*", ".*b", "(?i)API", "", "api|"),
    *("GET /users/{id}", ".*{.*", r"\w+", r"\W.*", r"\<init\>", r"\Qa.b\E", "[a&&b]+", r".*\bcaf\b.*", "[^[]{2,3}"),
)
GROUPINGS = "", "by (job)", "by (job, pod)", "by (__name__)", "by (zone)", "without (pod)", "without (job, le)"
MODIFIERS = *[""] * 6, "offset 0s", "offset 70s", "offset 2h", "offset -1m", "@ start()", "@ end() offset 9s"
RANGES = "20s", "1m", "5m", "17m", "3h"
OVER_TIME = *(f"{name}_over_time" for name in "avg sum min max count last present absent".split()), "delta"
# These would turn the rounding errors of a subquery into different results.
ONLY_OF_SAMPLES = *"rate rate increase irate idelta resets changes deriv".split(), "stddev_over_time"
AGGREGATIONS = "sum", "sum", "avg", "min", "max", "count", "group"
OF_VALUES = "abs({})", "-({})", "clamp({}, 1, 30)", "clamp_min({}, 2)", "absent({})", "timestamp({})", "sort({})"
RELABELINGS = (
    'label_replace({}, "route", "$1", "job", "(.*)/{{id}}")',
    'label_replace({}, "pod", "", "zone", "a")',
    'label_join({}, "both", "-", "job", "pod")',
)


def samples(draw, start, end):
    """Returns (labels, [(milliseconds, value)]) for series that begin, pause, reset and end between two seconds."""
    found = []
    for job in JOBS:
        for pod in range(draw.randint(1, 3)):
            target = {"job": job, "pod": str(pod)} | ({"zone": draw.choice("ab")} if pod else {})
            times = _scrapes(draw, start, end)
            found.append(({"__name__": "level", **target}, [(at, _level(draw, is_up)) for at, is_up in times]))
            counters = [("work_total", {}), *(("wait_bucket", {"le": bound}) for bound in BOUNDS)]
            for (name, more), points in zip(counters, _counters(draw, times, len(counters))):
                found.append(({"__name__": name, **target, **more}, points))
    return found


def query(draw, depth=3):
    """A query whose result is an instant vector."""
    if depth == 0:
        return _selected(draw)

    def operand():
        return query(draw, draw.randrange(depth))

    def grouped(template):
        grouping = draw.choice(GROUPINGS)
        return template.replace("GROUPING", grouping).format(operand())

    def joined():
        matching = draw.choice(["", "", "on (job)", "on (job, pod)", "ignoring (le)", "on ()"])
        operator = draw.choice(["+", "*", "and", "or", "unless"])
        group = "group_left" if matching and operator in "+*" and draw.random() < 0.4 else ""
        return f"({operand()}) {operator} {matching} {group} ({operand()})"

    def subquery():
        steps = draw.choice(["5m:1m", "10m:37s", "1h:10m", "3m:"])
        function, inner, modifier = draw.choice(OVER_TIME), operand(), draw.choice(MODIFIERS)
        # Inside another subquery, Prometheus 3.12 reads `(x @ start())[3m:] @ start()` at the wrong time.
        if "@" in inner and "@" in modifier:
            modifier = ""
        return f"{function}(({inner})[{steps}] {modifier})"

    def quantile():
        rates = f"{draw.choice(['rate', 'increase'])}({_range(draw, 'wait_bucket')})"
        sums = draw.choice(["{}", "sum by (le) ({})", "sum by (job, le) ({})", "avg without (pod) ({})"])
        function = draw.choice(["quantile(0.37", "quantile(93 / 100", "fraction(0.5, 3"])
        return f"histogram_{function}, {sums.format(rates)})"

    return draw.choice(
        [
            *[lambda: grouped(draw.choice(AGGREGATIONS) + " GROUPING ({})")] * 4,
            lambda: grouped("quantile GROUPING (0.3, {})"),
            lambda: f"sum({draw.choice(['topk', 'bottomk'])}({draw.randint(1, 4)}, {operand()}))",
            lambda: f"({operand()}) {draw.choice(['+', '-', '*', '/', '>', '<', '> bool'])} {draw.uniform(0, 40)}",
            lambda: draw.choice(OF_VALUES).format(operand()),
            lambda: draw.choice(RELABELINGS).format(operand()),
            *[joined] * 2,
            subquery,
            quantile,
        ]
    )()


def _selected(draw):
    metric = draw.choice(METRICS)
    if draw.random() < 0.35:
        return f"{_selector(draw, metric)} {draw.choice(MODIFIERS)}"
    if draw.random() < 0.1:
        return draw.choice(["quantile_over_time(0.9, {})", "predict_linear({}, 60)"]).format(_range(draw, metric))
    return f"{draw.choice(OVER_TIME + ONLY_OF_SAMPLES)}({_range(draw, metric)})"


def _range(draw, metric):
    return f"{_selector(draw, metric)}[{draw.choice(RANGES)}] {draw.choice(MODIFIERS)}"


def _selector(draw, metric):
    matchers = [f"job{draw.choice(['=~', '=~', '!~'])}`{draw.choice(PATTERNS)}`", 'pod="1"', 'zone=""', 'zone!="a"']
    chosen = draw.sample(matchers, draw.randint(0, 2))
    if draw.random() < 0.05:
        return "{" + ", ".join([f'__name__=~"{metric}|level"', *chosen]) + "}"
    return metric + "{" + ", ".join(chosen) + "}"


def _scrapes(draw, start, end):
    """Returns (milliseconds, whether the target is up). Only the first failed scrape of a pause has a sample."""
    at, interval = 1000 * start + draw.randrange(600_000), draw.choice([15_000, 30_000, 61_000])
    times = []
    while at < 1000 * end:
        is_up = draw.random() > 0.01
        if is_up or draw.random() < 0.7:
            times.append((at, is_up))
        at += interval + draw.randrange(20) if is_up else draw.randrange(60_000, 1_800_000)
    return times


def _level(draw, is_up):
    if not is_up:
        return STALE
    return draw.choice([math.nan, math.inf, 0.0]) if draw.random() < 0.005 else draw.uniform(-20, 100)


def _counters(draw, times, count):
    """Counters that reset together, each of which rises at least as much as the one before."""
    totals, columns = [0] * count, [[] for _ in range(count)]
    for at, is_up in times:
        if draw.random() < 0.01:
            totals = [0] * count
        rises = sorted(draw.randrange(9) for _ in totals)
        totals = [total + rise for total, rise in zip(totals, rises)]
        for column, total in zip(columns, totals):
            column.append((at, total if is_up else STALE))
    return columns
