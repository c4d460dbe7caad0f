"""The catalogue of faults. Each lasts as long as a `with` block, and its right root is the component it targets."""

import contextlib
import math
import random
import re
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testing.benchmarks.scenarios.incidents.application import BACKENDS, DATABASES, SERVICES
from testing.benchmarks.scenarios.incidents.databases import TABLES
from testing.harness import processes, write_file

COUNT = 20
ALWAYS_DRAWN = 2 * ["cpu-contention", "proxy-delay"]
CPU_PERIOD_MICROSECONDS = 100_000
# A route is written as the service and the function of shop.py. Each of these is in at least a fifth of the traces.
ROUTES = (
    "frontend:category_page",
    "catalog:list_products",
    "catalog:show_product",
    "cart:show_cart",
    "checkout:place_order",
    "inventory:show_stock",
    "inventory:reserve",
    "pricing:show_prices",
    "payment:charge",
)


@dataclass(frozen=True)
class Kind:
    inject: Callable
    """Takes the application, the target and the strength, and returns a context manager."""
    targets: tuple[str, ...]
    strengths: tuple[int, int] | None = None
    """The least and the greatest value. The logarithm of a strength is drawn evenly between them."""
    unit: str = ""


@dataclass(frozen=True)
class Fault:
    kind: str
    target: str
    strength: int | None

    def component(self):
        return self.target.partition(":")[0]

    def describe_strength(self):
        return "" if self.strength is None else f"{self.strength} {KINDS[self.kind].unit}"

    def injected(self, application):
        return KINDS[self.kind].inject(application, self.target, self.strength)


def draw_faults(seed, kinds=None):
    """Draws a fault for each of these kinds. By default there are twenty, with at most two of a kind."""
    draw = random.Random(seed)
    if not kinds:
        others = [kind for kind in KINDS if kind not in ALWAYS_DRAWN]
        kinds = ALWAYS_DRAWN + draw.sample(2 * others, COUNT - len(ALWAYS_DRAWN))
        draw.shuffle(kinds)
    return [Fault(kind, draw.choice(KINDS[kind].targets), draw_strength(draw, KINDS[kind])) for kind in kinds]


def draw_strength(draw, kind):
    return round(math.exp(draw.uniform(*map(math.log, kind.strengths)))) if kind.strengths else None


@contextlib.contextmanager
def cpu_contention(application, service, percent):
    """The service shares a CPU quota with a busy loop, as in a container with a limit and a runaway process."""
    victim = application.processes[service].pid
    hierarchy, original = cpu_cgroup(victim)
    group = hierarchy / f"tributary-incidents-{victim}"
    group.mkdir()
    try:
        quota_file = "cpu.max" if (group / "cpu.max").exists() else "cpu.cfs_quota_us"
        (group / quota_file).write_text(str(CPU_PERIOD_MICROSECONDS * percent // 100))
        with processes.background(["sh", "-c", "while :; do :; done"], application.directory / "hog.log") as hog:
            for pid in (hog.pid, victim):
                (group / "cgroup.procs").write_text(str(pid))
            yield
    finally:
        (original / "cgroup.procs").write_text(str(victim))
        group.rmdir()


def cpu_cgroup(pid):
    """The folder of the hierarchy with the CPU controller, in cgroup v1 or v2, and that of the process's group."""
    groups = Path(f"/proc/{pid}/cgroup").read_text()
    in_v1 = re.search(r"[:,]cpu(?:,\w+)*:/(.*)", groups)
    hierarchy = Path("/sys/fs/cgroup/cpu" if in_v1 else "/sys/fs/cgroup")
    return hierarchy, hierarchy / (in_v1 or re.search(r"^0::/(.*)", groups, re.M))[1]


def proxy_delay(application, component, round_trip_ms):
    return impaired(application, component, lambda: time.sleep(round_trip_ms / 2000 * random.uniform(0.8, 1.2)))


def packet_loss(application, component, percent):
    """A lost message arrives after TCP's retransmission timeout, which doubles with each further loss."""

    def impair():
        timeout_seconds = 0.2
        while random.random() < percent / 100 and timeout_seconds < 5:
            time.sleep(timeout_seconds)
            timeout_seconds *= 2

    return impaired(application, component, impair)


def dropped_connections(application, component, percent):
    def impair():
        if random.random() < percent / 100:
            raise ConnectionResetError

    return impaired(application, component, impair)


@contextlib.contextmanager
def impaired(application, component, impair):
    application.proxies[component].impair = impair
    yield
    application.proxies[component].impair = None


@contextlib.contextmanager
def refused_connections(application, component, _):
    application.proxies[component].close()
    yield
    application.proxies[component].open()


@contextlib.contextmanager
def killed_process(application, service, _):
    application.processes[service].kill()
    yield
    application.start_service(service)


@contextlib.contextmanager
def frozen_process(application, component, _=None):
    application.processes[component].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        application.processes[component].send_signal(signal.SIGCONT)


def pauses(application, component, milliseconds):
    """The process stops for half of the time, as it does in long garbage collections or when it swaps."""

    def pause():
        with frozen_process(application, component):
            time.sleep(milliseconds / 1000)

    return repeated(pause, milliseconds / 1000)


def table_lock(application, table, milliseconds):
    """A batch job holds an exclusive lock for half of the time."""
    statements = "BEGIN", f"LOCK TABLE {table}", f"SELECT pg_sleep({milliseconds / 1000})", "COMMIT"
    return repeated(lambda: application.postgres.execute(table, *statements), milliseconds / 1000)


@contextlib.contextmanager
def repeated(action, seconds_between):
    stop = threading.Event()

    def repeat():
        action()
        while not stop.wait(seconds_between):
            action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextlib.contextmanager
def slow_queries(application, table, milliseconds):
    """Each statement waits inside the database, as it does for a slow disk. A row security policy causes the wait."""
    wait = f"SELECT true FROM pg_sleep({milliseconds / 1000} * (0.5 + random()))"
    policy = f"CREATE POLICY slow ON {table} USING (({wait}))"
    application.postgres.execute(table, policy, f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
    yield
    application.postgres.execute(
        table, f"ALTER TABLE {table} DISABLE ROW LEVEL SECURITY", f"DROP POLICY slow ON {table}"
    )


@contextlib.contextmanager
def missing_index(application, table, _):
    application.postgres.execute(table, "DROP INDEX lookup")
    yield
    application.postgres.create_index(table)


@contextlib.contextmanager
def full_cache(application, *_):
    """Redis has reached its memory limit, and refuses writes."""
    application.redis.execute("CONFIG", "SET", "maxmemory", "1")
    yield
    application.redis.execute("CONFIG", "SET", "maxmemory", "0")


def bug(name, factor=1):
    """A fault that switches on a bug of shop.py, whose value is the strength times this factor."""

    @contextlib.contextmanager
    def inject(application, target, strength):
        service, _, route = target.partition(":")
        bugs = {name: strength and strength * factor, "route": route or None}
        path = write_file(application.directory, "new-bugs.json", bugs).replace(application.bugs_file(service))
        yield
        path.unlink()

    return inject


KINDS = {
    "cpu-contention": Kind(cpu_contention, SERVICES, (2, 8), "% of a CPU"),
    "proxy-delay": Kind(proxy_delay, BACKENDS + DATABASES, (40, 600), "ms"),
    "packet-loss": Kind(packet_loss, BACKENDS + DATABASES, (10, 30), "% of messages"),
    "dropped-connections": Kind(dropped_connections, BACKENDS + tuple(TABLES), (8, 35), "% of messages"),
    # psycopg2 makes no span when it cannot connect, so no span would show that PostgreSQL refuses connections.
    "refused-connections": Kind(refused_connections, (*BACKENDS, "cache")),
    "killed-process": Kind(killed_process, BACKENDS),
    "frozen-process": Kind(frozen_process, BACKENDS),
    "pauses": Kind(pauses, (*BACKENDS, "cache"), (400, 2000), "ms"),
    "slow-queries": Kind(slow_queries, tuple(TABLES), (40, 600), "ms"),
    "missing-index": Kind(missing_index, tuple(TABLES)),
    "table-lock": Kind(table_lock, tuple(TABLES), (800, 4000), "ms"),
    "full-cache": Kind(full_cache, ("cache",)),
    "route-errors": Kind(bug("error_share", 0.01), ROUTES, (20, 100), "% of requests"),
    "route-waits": Kind(bug("wait_seconds", 0.001), ROUTES, (80, 1200), "ms"),
    "route-computes": Kind(bug("compute_ms"), ROUTES, (40, 150), "ms"),
    "n-plus-one-queries": Kind(bug("n_plus_one_queries"), ("catalog:list_products", "checkout:list_orders")),
    "n-plus-one-calls": Kind(bug("n_plus_one_calls"), ("catalog:list_products",), (12, 40), "calls"),
    "exhausted-pool": Kind(bug("hold_connections"), ("catalog", "checkout", "inventory"), (6, 20), "s for each query"),
}
