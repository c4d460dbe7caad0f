"""What a backup costs: latency while MinIO fails, and the size of the bucket and its requests.

outages  Two cores with an edge each get the same spans and queries. One has a backup, whose bucket keeps failing.
tables   One core gets the history of 1,000 groups day by day, with a backup after each. No resolution expires.
cost     The same, and then three cores get those groups live.
"""

import concurrent.futures
import contextlib
import signal
import statistics
import time

from testing.benchmarks import history
from testing.benchmarks.common import MIB, ack_buckets, ack_ms, print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import otlp
from testing.harness.buckets import BUCKET, Folder, Minio
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import Server
from testing.harness.waiting import eventually

DAY, GB = 86_400, 2**30
# The size that the tables of all daily backups may have, as a multiple of the shards'.
MAX_BACKUP_RATIO = 1.5
# S3 Standard in us-east-1, in dollars.
GB_MONTH, PRICES = 0.023, {"put": 5e-6, "list": 5e-6, "get": 4e-7, "delete": 0}


def add_arguments(parser):
    parser.add_argument("scenario", choices=["outages", "tables", "cost"])
    parser.add_argument("--stopped", type=int, default=600, help="seconds for which MinIO is stopped")
    parser.add_argument("--seconds", type=int, default=60, help="the length of every other phase")
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--groups", type=int, default=1000)


def main(options, directory, running):
    if options.scenario == "outages":
        return outages(options, directory, running)
    shape, verdicts = history.Shape(20, options.groups, options.days * DAY, range(1, 3)), Verdicts()
    tables, shards = measure_tables(shape, directory / "history")
    if options.scenario == "cost":
        print_cost(tables, *measure_log(shape, options.seconds, directory / "live"))
    requirement = f"the tables of {options.days} daily backups"
    verdicts.add_comparison(requirement, tables / MIB, shards / MIB, "the shards", MAX_BACKUP_RATIO, "MiB")
    return 0 if verdicts.print() else 1


def outages(options, directory, running):
    bucket = running.enter_context(Minio(directory))
    sides = [Cluster(directory / "with", "a", backup=bucket.config), Cluster(directory / "without", "a")]
    for cluster in map(running.enter_context, sides):
        cluster.add_edge("eu")
        cluster.start()
    sides[0].cores[0].ctl("backup", "create")
    sent = []

    def measure(phase, seconds):
        """Sends 200 spans and a query to both sides five times a second."""
        times, end = [[], [], [], []], time.monotonic() + seconds
        acks = [ack_buckets(cluster.edges[0]) for cluster in sides]
        while time.monotonic() < end:
            body = otlp.as_protobuf([otlp.Span("load", f"op-{number}", time.time_ns()) for number in range(200)])
            sent.append(200)
            for side in (0, 1) if len(sent) % 2 else (1, 0):
                began = time.monotonic()
                assert otlp.post(sides[side].edges[0], body, otlp.PROTOBUF).status == 200
                written = time.monotonic()
                sides[side].cores[0].query(f"sum(rate({CALLS}[1m]))")
                times[side].append(written - began)
                times[2 + side].append(time.monotonic() - written)
            time.sleep(0.2)
        requests, queries = (
            [1000 * statistics.quantiles(one, n=100)[98] for one in pair] for pair in (times[:2], times[2:])
        )
        batches = [ack_ms(cluster.edges[0], before, 0.99) for cluster, before in zip(sides, acks)]
        lag = sides[0].cores[0].counters("tributary_backup_lag_seconds")
        print_row(phase, *(f"{ours:.1f} / {other:.1f}" for ours, other in (requests, batches, queries)), lag)

    print_head(
        "MinIO", *(f"p99 of {what} with / without a backup, ms" for what in ("OTLP", "batches", "queries")), "lag, s"
    )
    measure("is healthy", options.seconds)
    for phase, fault in FAULTS.items():
        with fault(bucket):
            measure(phase, options.stopped if fault is stopped else options.seconds)
    measure("is healthy again", options.seconds)
    with refusing(bucket):
        measure("refuses the key, and the core is lost", 20)
        sides[0].cores[0].kill()
    sides[0].restore("a")
    sides[0].point_edges_at(sides[0].cores[0])
    sides[0].cores[0].await_total(f"sum({CALLS})", sum(sent))
    print(f"\nThe restored core has all {sum(sent):,} spans.")


@contextlib.contextmanager
def stopped(bucket):
    bucket.process.kill()
    bucket.process.wait()
    yield
    bucket.start()


@contextlib.contextmanager
def slow(bucket):
    """MinIO runs for 20 milliseconds every two seconds."""
    over = concurrent.futures.Future()

    def stutter():
        while not over.done():
            bucket.process.send_signal(signal.SIGSTOP)
            time.sleep(2)
            bucket.process.send_signal(signal.SIGCONT)
            time.sleep(0.02)

    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(stutter)
        try:
            yield
        finally:
            over.set_result(None)


@contextlib.contextmanager
def full(bucket):
    bucket.mc("quota", "set", f"minio/{BUCKET}", "--size", "1B")
    yield
    bucket.mc("quota", "clear", f"minio/{BUCKET}")


@contextlib.contextmanager
def refusing(bucket):
    bucket.mc("admin", "user", "disable", "minio", bucket.USER)
    yield
    bucket.mc("admin", "user", "enable", "minio", bucket.USER)


FAULTS = {"is stopped": stopped, "is slow": slow, "is full": full, "refuses the key": refusing}


def print_cost(tables, log, requests):
    # The log stays from the last tables before the seven days of `point_in_time`.
    size = tables + 8 * log
    print_head("of three cores, with 64 shards", "amount", "dollars a month")
    print_row("tables, MiB", tables / MIB, tables / GB * GB_MONTH)
    print_row("the log of eight days, MiB", 8 * log / MIB, 8 * log / GB * GB_MONTH)
    for method, count in requests.items():
        print_row(f"{method} requests a day", count, 30 * count * PRICES[method])
    print_row(
        "all, MiB", size / MIB, size / GB * GB_MONTH + sum(30 * requests[method] * PRICES[method] for method in PRICES)
    )


def measure_tables(shape, directory):
    """Returns the bytes of the tables in the bucket and of the shards, after a backup for each day of the history."""
    with Folder(directory) as bucket:
        age = f"{shape.seconds + 2 * DAY}s"
        store = {"shards": 64, "retention": {"raw": age, "minutes": "0s", "hours": "0s"}}
        config = {"backup": bucket.config, "store": store, "edge": {"max_span_age": age}}
        with Server(directory, config=config) as core:
            core.start()
            print_head("day", "the shards on disk, MiB", "tables in the bucket, MiB", "files in the bucket")
            one_day, total, day = shape.groups * DAY / history.WINDOW * statistics.mean(shape.spans), 0, 0
            for count, body in history.requests(shape, int(time.time()) // 10 * 10):
                eventually(lambda body=body: otlp.post(core, body, otlp.PROTOBUF).status == 200, 600)
                total += count
                if total / one_day + 0.002 >= day + 1:
                    day += 1
                    # The core's own probes always have a few open windows.
                    eventually(lambda: core.counters("edge_open_deltas|edge_outbox_messages") < shape.groups, 120)
                    core.run_ctl("backup", "create", timeout=None)
                    stored, files = size_of(bucket.directory / "objects/tables")
                    shards, _ = size_of(core.data / "shards")
                    print_row(day, shards / MIB, stored / MIB, files)
            return stored, shards


def measure_log(shape, seconds, directory):
    """Returns the bytes of the log of one day, and the requests of one day, from a few minutes."""
    with Folder(directory) as bucket, Cluster(directory, "abc", patience=600, backup=bucket.config) as cluster:
        edges = cluster.add_edge("eu"), cluster.add_edge("us")
        cluster.start()
        cluster.settle()
        cluster.cores[0].ctl("backup", "create")

        def used():
            by_core = [core.counters_by("tributary_backup_requests_total", "method") for core in cluster.cores]
            return size_of(bucket.directory / "objects/log")[0], {
                method: sum(one[method] for one in by_core) for method in PRICES
            }

        window = history.Shape(shape.services, shape.groups, history.WINDOW, shape.spans)
        for number in range(-2, seconds // history.WINDOW):
            if number == 0:
                (bytes_before, before), began = used(), time.monotonic()
            for _, body in history.requests(window, int(time.time())):
                assert otlp.post(edges[number % 2], body, otlp.PROTOBUF).status == 200
            time.sleep(history.WINDOW)
        (bytes_after, after), days = used(), (time.monotonic() - began) / DAY
        return (bytes_after - bytes_before) / days, {
            method: (after[method] - before[method]) / days for method in PRICES
        }


def size_of(folder):
    sizes = []
    for file in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # A compaction has deleted it.
            sizes += [file.stat().st_size] if file.is_file() else []
    return sum(sizes), len(sizes)
