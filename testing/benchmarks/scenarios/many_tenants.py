"""Three cores with 1,000 tenants, of which 250 send spans.

The active tenants share 500 services with 60 operations each, and 1,000 spans a second. They get two hours of history,
and then the present. The exit code is 1 if a rule group skips an evaluation or lags, or if a total is wrong.
"""

import random
import re
import time

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.verdicts import Verdicts
from testing.harness import traffic
from testing.harness.client import CALLS, total
from testing.harness.cluster import Cluster

BUILDS = ["optimised"]
SERVICES, OPERATIONS, SPANS_PER_SECOND = 500, 60, 1000
WINDOW = 10  # seconds
SETTLE_SECONDS = 120
# A rule group waits for its window of spans, and each has an interval of at least this many seconds.
MAX_LAG_SECONDS = 60


def add_arguments(parser):
    parser.add_argument("--tenants", type=int, default=1000)
    parser.add_argument("--active", type=int, default=250)
    parser.add_argument("--hours", type=float, default=2, help="of history")
    parser.add_argument("--minutes", type=float, default=10, help="of measurement")


class Traffic:
    """The spans of all active tenants."""

    def __init__(self, edge, names):
        self.rng = random.Random(1)
        self.senders = {name: traffic.Sender(of_tenant(edge, name)) for name in names}
        self.services = [(traffic.resource(f"service-{n}"), names[n % len(names)]) for n in range(SERVICES)]
        durations = [int(15e6 * 20 ** self.rng.random()) for _ in range(OPERATIONS)]
        self.templates = [traffic.template(f"GET /{n}", ns, False, kind=2) for n, ns in enumerate(durations)]
        self.mix = traffic.Mix([SPANS_PER_SECOND * WINDOW / SERVICES / OPERATIONS] * OPERATIONS)

    def send(self, seconds):
        """Sends one window of spans for each of these times."""
        for second in seconds:
            for resource, name in self.services:
                self.senders[name].add(resource, self.templates, self.mix.draw(self.rng), second)
        for sender in self.senders.values():
            sender.flush()

    def keep_pace(self, first, seconds):
        """Sends each window when its time has come, and yields after each."""
        for second in range(first, first + int(seconds), WINDOW):
            time.sleep(max(0, second - time.time()))
            self.send([second])
            yield


def of_tenant(node, name):
    return node.with_headers({"X-Scope-OrgID": name}, None)


def main(options, directory, running):
    cluster = running.enter_context(Cluster(directory, "abc", patience=300, memory="4GiB"))
    edge = cluster.add_edge("eu")
    cluster.start()
    cluster.settle()
    names = [f"team-{number}" for number in range(options.tenants)]
    for name in names:
        cluster.apply_tenant(name)
    cluster.await_tenant_registry()

    spans = Traffic(edge, names[: options.active])
    now = int(time.time()) // WINDOW * WINDOW + WINDOW // 2
    for start in range(now - int(options.hours * traffic.HOUR), now, 10 * traffic.MINUTE):
        spans.send(range(start, min(start + 10 * traffic.MINUTE, now), WINDOW))
    settled = now + (int(time.time()) - now + SETTLE_SECONDS) // WINDOW * WINDOW
    list(spans.keep_pace(now, settled - now))

    def skipped():
        return sum(core.counters("^tributary_rule_group_iterations_missed_total") for core in cluster.cores)

    def lag():
        texts = "".join(core.self_metrics() for core in cluster.cores)
        return max(map(float, re.findall(r"^tributary_rule_group_lag_seconds.* (\S+)$", texts, re.M)))

    nodes = [*cluster.cores, edge]
    skipped_before, began, cpu_before = skipped(), time.time(), [node.cpu_seconds() for node in nodes]
    lags = [lag() for _ in spans.keep_pace(settled, 60 * options.minutes)]
    print_head("node", "CPU, % of a core", "peak memory, MiB")
    for node, before in zip(nodes, cpu_before):
        print_row(node.name, 100 * (node.cpu_seconds() - before) / (time.time() - began), node.memory_mib("VmHWM"))

    verdicts = Verdicts()
    verdicts.add_limit("skipped evaluations", skipped() - skipped_before, 0, "")
    verdicts.add_limit("the greatest lag of a rule group", max(lags), MAX_LAG_SECONDS, "s")
    time.sleep(2 * WINDOW)
    query = f"sum(increase({CALLS}[{int(options.hours) + 2}h]))"
    wrong = sum(
        round(total(of_tenant(cluster.cores[0], name).query(query))) != sender.sent
        for name, sender in spans.senders.items()
    )
    verdicts.add_limit("tenants with a wrong total", wrong, 0, "")
    return 0 if verdicts.print() else 1
