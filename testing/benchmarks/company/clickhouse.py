"""ClickHouse with sums by service, modelled by hand as an engineer would.

Its data ends at a fixed time, so it is loaded only once. Its quantiles are those of each step alone, which is less
work than PromQL's sliding range, and it has no HTTP server.
"""

import contextlib
import json
import shutil
import subprocess

from testing.benchmarks.company.data_set import announce
from testing.harness import ROOT, tools
from testing.harness.traffic import DAY, HOUR

PACKAGE = "chdb-core==26.9.0"
END = 20_000 * DAY
RATE_SECONDS = 300

COLUMNS = "service LowCardinality(String), second UInt32 CODEC(Delta, ZSTD), spans UInt32 CODEC(T64, ZSTD)"
TABLES = {
    "calls": ("failed Bool", "service, failed, second"),
    "buckets": ("bucket UInt8 CODEC(ZSTD)", "service, second, bucket"),
}
ROW = "number UInt32, has_failed UInt8, end UInt32, duration_ns UInt64"
SERVICE_NAME = "concat('svc-', leftPad(toString(number), 3, '0'))"
# Like Tributary's fine buckets, these are eight for each doubling of the duration.
VALUES = {"calls": "has_failed", "buckets": "toUInt8(64 + 8 * log2(duration_ns / 1e6))"}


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

    def load(self, data_set, file):
        for table, (column, order) in TABLES.items():
            engine = f"SummingMergeTree ORDER BY (intDiv(second, {HOUR}), {order})"
            self.execute(f"CREATE TABLE {table} ({COLUMNS}, {column}) ENGINE = {engine}")
        for start in range(END - data_set.seconds, END, HOUR):
            with file.open("wb") as rows:
                command = data_set.command("rows", f"--from={start}", f"--until={start + HOUR}")
                subprocess.run(command, stdout=rows, check=True)
            for table, value in VALUES.items():
                columns = f"number, intDiv(end, 10) * 10 AS at, count() AS total, {value} AS value"
                sums = f"SELECT {columns} FROM file('{file}', RowBinary, '{ROW}') GROUP BY ALL"
                self.execute(f"INSERT INTO {table} SELECT {SERVICE_NAME}, at, total, value FROM ({sums})")
        file.unlink()
        for table in TABLES:
            self.execute(f"OPTIMIZE TABLE {table} FINAL")


@contextlib.contextmanager
def clickhouse(data_set):
    """Runs an embedded ClickHouse that has the data set, and yields it."""
    folder = data_set.folder() / f"clickhouse-{tools.digest(PACKAGE, COLUMNS, TABLES, VALUES)}"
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
            store.load(data_set, folder / "rows")
        for table in TABLES:
            _, [[spans]] = store.execute(f"SELECT sum(spans) FROM {table}")
            assert int(spans) == data_set.seconds * data_set.spans_per_second, f"{table} has {spans} spans"
        loaded.touch()
        yield store


def rate_by_service(seconds, step):
    """The rate over the last five minutes at each step, as in PromQL."""
    covered = RATE_SECONDS // step * step
    steps = f"SELECT service, {floored(step)}, sum(spans) AS total FROM calls {since(seconds + covered)} GROUP BY ALL"
    window = f"PARTITION BY service ORDER BY at RANGE {covered - step} PRECEDING"
    return as_series(f"SELECT service, at, sum(total) OVER ({window}) / {covered} AS value FROM ({steps})")


def p99_by_service(seconds, step):
    value = "exp2((quantileExactWeighted(0.99)(bucket, spans) - 63.5) / 8) AS value"
    return as_series(f"SELECT service, {floored(step)}, {value} FROM buckets {since(seconds)} GROUP BY ALL")


def as_series(points):
    return f"SELECT service, groupArray((at, value)) FROM ({points}) GROUP BY service"


def floored(step):
    return f"intDiv(second, {step}) * {step} AS at"


def since(seconds):
    return f"WHERE intDiv(second, {HOUR}) >= {(END - seconds) // HOUR} AND second >= {END - seconds}"
