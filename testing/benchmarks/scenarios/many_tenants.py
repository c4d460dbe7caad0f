"""Three or more cores with 1,000 tenants, of which 250 send spans.

The active tenants share 500 services with 60 operations each, and 1,000 spans a second. Each has a recording rule and
an alert that always fires. They get two hours of history, and then the present. At last each core is killed in turn.

The exit code is 1 if a rule group skips an evaluation or lags, if a core evaluates too many of the active tenants, if
an alert resolves, or if a total is wrong.
"""

import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import traffic, write_file
from testing.harness.alerts import AlertRecorder, rule_group, seconds_of
from testing.harness.client import CALLS, total
from testing.harness.cluster import Cluster
from testing.harness.waiting import eventually

BUILDS = ["optimised"]
SERVICES, OPERATIONS, SPANS_PER_SECOND = 500, 60, 1000
WINDOW = 10  # seconds
SETTLE_SECONDS = 120
# A rule group waits for its window of spans, and each has an interval of at least this many seconds.
MAX_LAG_SECONDS = 60
MAX_SHARE, MAX_FAILOVER_SECONDS = 1.4, 30
INTERVAL = 15  # seconds
RULES = rule_group(
    "own",
    f"{INTERVAL}s",
    {"record": "service:requests:rate5m", "expr": f"sum by (service_name) (rate({CALLS}[5m]))"},
    {"alert": "HasRequests", "expr": "sum(service:requests:rate5m) > 0"},
)


def add_arguments(parser):
    parser.add_argument("--cores", type=int, default=3)
    parser.add_argument("--tenants", type=int, default=1000)
    parser.add_argument("--active", type=int, default=250)
    parser.add_argument("--hours", type=float, default=2, help="of history")
    parser.add_argument("--minutes", type=float, default=10, help="of measurement")
    parser.add_argument("--kills", type=int, help="the number of cores that are killed; by default all")


class Traffic:
    """The spans of all active tenants."""

    def __init__(self, edge, names):
        self.rng = random.Random(1)
        self.senders = {name: traffic.Sender(of_tenant(edge, name)) for name in names}
        self.services = [(traffic.resource(f"service-{n}"), names[n % len(names)]) for n in range(SERVICES)]
        durations = [int(15e6 * 20 ** self.rng.random()) for _ in range(OPERATIONS)]
        self.templates = [traffic.template(f"GET /{n}", ns, False, kind=2) for n, ns in enumerate(durations)]
        self.has_ended = threading.Event()
        self.mix = traffic.Mix([SPANS_PER_SECOND * WINDOW / SERVICES / OPERATIONS] * OPERATIONS)

    def send(self, seconds):
        """Sends one window of spans for each of these times."""
        for second in seconds:
            for resource, name in self.services:
                self.senders[name].add(resource, self.templates, self.mix.draw(self.rng), second)
        for sender in self.senders.values():
            sender.flush()

    def keep_pace(self, second):
        """Sends each window from this one on when its time has come, until `has_ended` is set."""
        while not self.has_ended.wait(max(0, second - time.time())):
            self.send([second])
            second += WINDOW


def of_tenant(node, name):
    return node.with_headers({"X-Scope-OrgID": name}, None)


def own_lags(core):
    """For each active tenant that a core evaluates, the seconds by which its next evaluation is overdue."""
    lines = re.findall(r'^tributary_rule_group_lag_seconds.*file="own.yml".*$', core.self_metrics(), re.M)
    return {re.search(r'tenant="(.*?)"', line)[1]: float(line.split()[-1]) for line in lines}


def active_tenants(core):
    return len(own_lags(core))


def seconds_late_after_kill(cluster, core, names):
    """Kills a core, and returns the seconds from the next timestamp until the last tenant has evaluated it."""
    core.kill()
    due = time.time() // INTERVAL * INTERVAL + INTERVAL
    waiting = set(names)

    def have_all_evaluated():
        # Such a lag belongs to a later timestamp. Asking for each tenant's rules would itself take seconds.
        most = time.time() - due - 1
        for survivor in cluster.running():
            waiting.difference_update(name for name, lag in own_lags(survivor).items() if max(lag, 0) < most)
        return not waiting

    eventually(have_all_evaluated, 300, every=1)
    return time.time() - due


def interruptions(recorder):
    """How often an Alertmanager would have resolved an alert, because it was told to or the alert had expired."""
    count, ends = 0, {}
    for alert in recorder.named("HasRequests"):
        tenant, end = alert["labels"]["tenant"], seconds_of(alert["endsAt"])
        count += min(end, ends.get(tenant, end)) <= alert["at"]
        ends[tenant] = end
    return count + sum(end <= time.time() for end in ends.values())


def main(options, directory, running):
    recorder = running.enter_context(AlertRecorder())
    zones = ("abc" * options.cores)[: options.cores]
    rules = {"alertmanagers": [{"url": recorder.url}]}
    cluster = running.enter_context(Cluster(directory, zones, patience=300, memory="4GiB", rules=rules))
    edge = cluster.add_edge("eu")
    cluster.start()
    cluster.settle()
    names = [f"team-{number}" for number in range(options.tenants)]
    active = names[: options.active]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(cluster.apply_tenant, names))
    write_file(cluster.cores[0].directory, "own.yml", {"groups": [RULES]})
    for name in active:
        cluster.cores[0].ctl("rule", "apply", "own.yml", "--tenant", name)
    cluster.await_tenant_registry()

    spans = Traffic(edge, active)
    now = int(time.time()) // WINDOW * WINDOW + WINDOW // 2
    for start in range(now - int(options.hours * traffic.HOUR), now, 10 * traffic.MINUTE):
        spans.send(range(start, min(start + 10 * traffic.MINUTE, now), WINDOW))
    sending = threading.Thread(target=spans.keep_pace, args=(now,), daemon=True)
    sending.start()
    time.sleep(SETTLE_SECONDS)

    verdicts = Verdicts()
    measure(cluster, edge, 60 * options.minutes, verdicts)
    most = max(map(active_tenants, cluster.cores))
    verdicts.add_limit("the most active tenants on one core", most, MAX_SHARE * len(active) / options.cores, "")
    for core in cluster.cores[: options.kills]:
        late = seconds_late_after_kill(cluster, core, active)
        verdicts.add_limit(f"the latest evaluation after a kill of {core.name}", late, MAX_FAILOVER_SECONDS, "s")
        cluster.start(core)
        cluster.settle()
        eventually(lambda core=core: active_tenants(core), 300, every=2)
    verdicts.add_limit("alerts that have resolved", interruptions(recorder), 0, "")
    paged = {alert["labels"]["tenant"] for alert in recorder.named("HasRequests")}
    verdicts.add_limit("active tenants without an alert", len(active) - len(paged), 0, "")

    spans.has_ended.set()
    sending.join()
    time.sleep(2 * WINDOW)
    query = f"sum(increase({CALLS}[{int(options.hours) + 2}h]))"
    wrong = sum(
        round(total(of_tenant(cluster.cores[0], name).query(query))) != sender.sent
        for name, sender in spans.senders.items()
    )
    verdicts.add_limit("tenants with a wrong total", wrong, 0, "")
    return 0 if verdicts.print() else 1


def measure(cluster, edge, seconds, verdicts):
    """Prints what each node uses while no core fails, and checks that the rules keep up."""

    def skipped():
        return sum(core.counters("^tributary_rule_group_iterations_missed_total") for core in cluster.cores)

    def lag():
        time.sleep(WINDOW)
        texts = "".join(core.self_metrics() for core in cluster.cores)
        return max(map(float, re.findall(r"^tributary_rule_group_lag_seconds.* (\S+)$", texts, re.M)))

    nodes = [*cluster.cores, edge]
    skipped_before, began, cpu_before = skipped(), time.time(), [node.cpu_seconds() for node in nodes]
    lags = [lag() for _ in range(int(seconds / WINDOW))]
    print_head("node", "active tenants", "CPU, % of a core", "peak memory, MiB")
    for node, before in zip(nodes, cpu_before):
        cpu = 100 * (node.cpu_seconds() - before) / (time.time() - began)
        print_row(node.name, active_tenants(node), cpu, node.memory_mib("VmHWM"))
    verdicts.add_limit("skipped evaluations", skipped() - skipped_before, 0, "")
    verdicts.add_limit("the greatest lag of a rule group", max(lags), MAX_LAG_SECONDS, "s")
