"""The Parquet export, read with the code of its guide, has what was sent and agrees with PromQL."""

import collections
import json
import random
import re
import time
from dataclasses import dataclass

import pytest

from testing.harness import ROOT, otlp, processes, tools
from testing.harness.client import LATENCY, by_label
from testing.harness.cluster import Cluster
from testing.harness.server import Server
from testing.harness.waiting import eventually

PACKAGES = ["duckdb==2.0.1", "pandas==3.1.2", "pyarrow==27.0.0"]
SPANS, DAYS, SHARDS, DAY_SECONDS = 100_000, 35, 4, 86_400
SERVICES, REGIONS, MODELS = ("cart", "chat", "search"), ("ap", "eu", "us"), ("large", "small")
BY_DAY = "SELECT day, service_name, sum(calls), sum(errors) FROM metrics GROUP BY ALL"


@dataclass
class Call:
    span: otlp.Span
    region: str
    model: str
    tokens: tuple

    def date(self, format="%Y-%m-%d"):
        return time.strftime(format, time.gmtime(self.span.end_ns // 10**9))

    def attributes(self):
        if self.span.service != "chat":
            return []
        return [
            {"key": "gen_ai.request.model", "value": {"stringValue": self.model}},
            {"key": "gen_ai.usage.input_tokens", "value": {"intValue": self.tokens[0]}},
            {"key": "gen_ai.usage.output_tokens", "value": {"intValue": self.tokens[1]}},
        ]


@pytest.fixture(scope="module")
def python():
    return tools.venv("analysts", PACKAGES) / "python"


def test_table_is_exact_after_late_spans_a_failing_folder_and_a_delete(tmp_path, python, seed):
    draw, now, folder = random.Random(seed), int(time.time()), tmp_path / "table"
    calls = sorted((random_call(draw, now) for _ in range(SPANS)), key=lambda call: call.span.end_ns)
    # The late spans are from the older half, so they are more than two weeks late.
    late = set(draw.sample(range(SPANS // 2), SPANS // 10))
    with Server(tmp_path, config=configuration(folder)) as server:
        server.start()
        punctual = [call for number, call in enumerate(calls) if number not in late]
        send(server, punctual)
        check(server, python, folder, punctual)
        before = modified(folder)

        assert server.stop() == 0
        server.start()
        # A file in the place of this folder makes every upload fail.
        (folder / "_staging").rmdir()
        (folder / "_staging").touch()
        send(server, [calls[number] for number in late])
        eventually(lambda: server.counters("tributary_parquet_export_failing_shards") > 0)
        (folder / "_staging").unlink()
        check(server, python, folder, calls)
        eventually(lambda: server.counters("tributary_parquet_export_failing_shards") == 0)
        rewritten = [path for path, at in modified(folder).items() if before.get(path) != at]
        assert {path.parent.name for path in rewritten} == {f"day={calls[number].date()}" for number in late}
        size = sum(path.stat().st_size for path in modified(folder))
        print(f"{len(modified(folder))} files with {size} bytes; the late spans changed {len(rewritten)}")

        assert server.post_form("admin/tsdb/delete_series", {"match[]": "{service_name='cart'}"}).status == 204
        check(server, python, folder, [call for call in calls if call.span.service != "cart"])


def test_new_leaders_continue_where_a_killed_core_stopped(tmp_path, python, seed):
    draw, now, folder = random.Random(seed), int(time.time()), tmp_path / "table"
    calls = sorted((random_call(draw, now) for _ in range(3000)), key=lambda call: call.span.end_ns)
    with Cluster(tmp_path, "abc", **configuration(folder)) as cluster:
        cluster.start()
        cluster.settle()
        send(cluster.cores[0], calls[300:])
        eventually(lambda: compare_counts(python, folder, calls[300:]), every=3)
        before = modified(folder)
        max(cluster.cores, key=lambda core: core.counters("tributary_parquet_export_files_written_total")).kill()
        send(cluster.running()[0], calls[:300])
        eventually(lambda: compare_counts(python, folder, calls), every=3)
        rewritten = {path.parent.name for path, at in modified(folder).items() if before.get(path) != at}
        assert rewritten == {f"day={call.date()}" for call in calls[:300]}


def configuration(folder):
    return {
        "edge": {"dimensions": ["region"], "max_span_age": "60d"},
        "store": {"shards": SHARDS},
        "parquet_export": {"url": folder.as_uri(), "interval": "1s"},
    }


def random_call(draw, now):
    region = draw.choice(REGIONS)
    span = otlp.Span(
        draw.choice(SERVICES),
        "request",
        end_ns=draw.randrange((now - DAYS * DAY_SECONDS) * 10**9, (now - 60) * 10**9),
        duration_ns=int(draw.lognormvariate(17 + REGIONS.index(region), 1)),
        status=2 * (draw.random() < 0.02),
    )
    return Call(span, region, draw.choice(MODELS), (draw.randrange(1, 20_000), draw.randrange(1, 2000)))


def send(server, calls):
    for (region, _), same in grouped(calls, lambda call: (call.region, call.span.service)).items():
        for first in range(0, len(same), 2000):
            batch = same[first : first + 2000]
            request = json.loads(otlp.as_json([call.span for call in batch], resource_attributes={"region": region}))
            for span, call in zip(request["resourceSpans"][0]["scopeSpans"][0]["spans"], batch, strict=True):
                span["attributes"] = call.attributes()
            reply = otlp.post(server, json.dumps(request).encode())
            assert reply.status == 200 and otlp.partial_success(reply) == (0, ""), reply


def check(server, python, folder, calls):
    """Waits until the table has exactly these calls, and compares its p99 with that of PromQL."""
    p99 = eventually(lambda: compare_counts(python, folder, calls), every=3)
    query = f"histogram_quantile(0.99, sum by (le, region) (increase({LATENCY}[{DAYS + 1}d]))) / 1000"
    promql = by_label(server.query(query), "region")
    print(f"{len(calls)} calls; p99 in SQL: {dict(p99)}; in PromQL: {promql}")
    assert [region for region, _ in p99] == list(REGIONS)
    assert dict(p99) == pytest.approx(promql, rel=1e-12)


def compare_counts(python, folder, calls):
    """Runs the guide's code, compares its results with these calls, and returns its p99 by region."""
    guide = (ROOT / "docs/guides/table.md").read_text().replace("/mnt/table", str(folder))
    sql, (code,) = (re.findall(rf"```{language}\n(.*?)```", guide, re.S) for language in ("sql", "python"))
    request = json.dumps({"sql": [*sql, BY_DAY], "python": code})
    answer = json.loads(processes.run([python, ROOT / "testing/harness/peers/table_reader.py"], input=request).stdout)
    _, availability, p99, tokens, by_day = answer["sql"]

    days = grouped(calls, lambda call: (call.date(), call.span.service))
    expected = sorted([*key, len(same), errors(same)] for key, same in days.items())
    assert sorted(by_day) == expected
    assert sorted(answer["by_day"]) == expected
    assert answer["calls_by_region"] == collections.Counter(call.region for call in calls)
    months = grouped(calls, lambda call: (call.date("%Y-%m"), call.span.service))
    assert availability == sorted([*key, 1 - errors(same) / len(same)] for key, same in months.items())
    models = grouped((call for call in calls if call.attributes()), lambda call: call.model)
    assert tokens == [
        [model, *(sum(call.tokens[kind] for call in models[model]) for kind in (0, 1))] for model in MODELS
    ]
    return p99


def modified(folder):
    return {path: path.stat().st_mtime_ns for path in folder.glob("tenant=*/day=*/*")}


def grouped(calls, key):
    groups = collections.defaultdict(list)
    for call in calls:
        groups[key(call)].append(call)
    return groups


def errors(calls):
    return sum(call.span.status == 2 for call in calls)
