"""ClickHouse with sums by service or by label set, modelled by hand as an engineer would.

Its data ends at a fixed time, so it is loaded only once. Its quantiles are those of each step alone, which is less
work than PromQL's sliding range, and it has no HTTP server.
"""

import contextlib
import json
import shutil
import subprocess
from dataclasses import dataclass

from testing.benchmarks.scenarios.company.data_set import announce
from testing.harness import ROOT, tools
from testing.harness.traffic import DAY, HOUR

PACKAGE = "chdb-core==26.12.0"
END = 20_000 * DAY
RATE_SECONDS = 300

ROW = "number UInt32, op UInt32, release UInt32, place UInt32, has_failed UInt8, end UInt32, duration_ns UInt64"
# The labels of a row, as the generator names them.
LABELS = {
    "service": "concat('svc-', leftPad(toString(number), 3, '0'))",
    "operation": "concat('GET /api/op-', toString(op))",
    "version": "concat('1.', toString(release))",
    "region": "toString(place)",
}
# Like Tributary's fine buckets, these are eight for each doubling of the duration.
VALUES = {"calls": "has_failed", "buckets": "toUInt8(64 + 8 * log2(duration_ns / 1e6))"}


@dataclass(frozen=True)
class Model:
    """A table of calls and one of buckets, with sums by these labels and by window."""

    labels: tuple[str, ...]

    def columns(self):
        labels = (f"{label} LowCardinality(String)" for label in self.labels)
        return ", ".join([*labels, "second UInt32 CODEC(Delta, ZSTD)", "spans UInt32 CODEC(T64, ZSTD)"])

    def tables(self):
        """The last column and the order of each table."""
        labels = ", ".join(self.labels)
        return {
            "calls": ("failed Bool", f"{labels}, failed, second"),
            "buckets": ("bucket UInt8 CODEC(ZSTD)", f"{labels}, second, bucket"),
        }


BY_SERVICE, BY_LABEL_SET = Model(("service",)), Model(tuple(LABELS))


class ClickHouse:
    def __init__(self, process):
        self.process = process

    def execute(self, sql):
        """Returns the milliseconds that a statement took, and the rows of its result."""
        print(json.dumps(sql), file=self.process.stdin, flush=True)
        response = self.process.stdout.readline()
        assert response, f"ClickHouse has ended at: {sql}"
        return json.loads(response)

    def milliseconds(self, sql):
        milliseconds, rows = self.execute(sql)
        assert rows, f"no result: {sql}"
        return milliseconds

    def load(self, data_set, model, file):
        for table, (column, order) in model.tables().items():
            engine = f"SummingMergeTree ORDER BY (intDiv(second, {HOUR}), {order})"
            self.execute(f"CREATE TABLE {table} ({model.columns()}, {column}) ENGINE = {engine}")
        labels = ", ".join(LABELS[label] for label in model.labels)
        for start in range(END - data_set.peer_seconds(), END, HOUR):
            with file.open("wb") as rows:
                command = data_set.command("rows", f"--from={start}", f"--until={start + HOUR}")
                subprocess.run(command, stdout=rows, check=True)
            for table, value in VALUES.items():
                columns = f"{labels}, intDiv(end, 10) * 10, count(), {value}"
                sums = f"SELECT {columns} FROM file('{file}', RowBinary, '{ROW}') GROUP BY ALL"
                self.execute(f"INSERT INTO {table} {sums}")
        file.unlink()
        for table in VALUES:
            self.execute(f"OPTIMIZE TABLE {table} FINAL")


@contextlib.contextmanager
def clickhouse(data_set, model):
    """Runs an embedded ClickHouse that has the data set, and yields it."""
    folder = data_set.folder() / f"clickhouse-{tools.digest(PACKAGE, model.columns(), model.tables(), VALUES)}"
    loaded = folder / "loaded"
    if not loaded.exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
    python = tools.venv("clickhouse", [PACKAGE]) / "python"
    command = [python, "-I", ROOT / "testing/harness/peers/clickhouse_session.py", folder / "data"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        store = ClickHouse(process)
        if not loaded.exists():
            announce(f"Loading {folder}")
            store.load(data_set, model, folder / "rows")
        for table in VALUES:
            _, [[spans]] = store.execute(f"SELECT sum(spans) FROM {table}")
            assert int(spans) == data_set.peer_seconds() * data_set.spans_per_second, f"{table} has {spans} spans"
        loaded.touch()
        yield store


def rate(seconds, step, by="service", service=None, top=None):
    """The rate over the last five minutes at each step, as in PromQL. `top` keeps so many series at each step."""
    covered = RATE_SECONDS // step * step
    rows = since(seconds + covered, service)
    steps = f"SELECT {by}, {floored(step)}, sum(spans) AS total FROM calls {rows} GROUP BY ALL"
    window = f"PARTITION BY {by} ORDER BY at RANGE {covered - step} PRECEDING"
    points = f"SELECT {by}, at, sum(total) OVER ({window}) / {covered} AS value FROM ({steps})"
    return as_series(by, f"{points} ORDER BY at, value DESC LIMIT {top} BY at" if top else points)


def p99(seconds, step, by="service", service=None):
    value = "exp2((quantileExactWeighted(0.99)(bucket, spans) - 63.5) / 8) AS value"
    return as_series(by, f"SELECT {by}, {floored(step)}, {value} FROM buckets {since(seconds, service)} GROUP BY ALL")


def as_series(by, points):
    return f"SELECT {by}, groupArray((at, value)) FROM ({points}) GROUP BY {by}"


def floored(step):
    return f"intDiv(second, {step}) * {step} AS at"


def since(seconds, service):
    times = f"WHERE intDiv(second, {HOUR}) >= {(END - seconds) // HOUR} AND second >= {END - seconds}"
    return f"{times} AND service = '{service}'" if service else times
