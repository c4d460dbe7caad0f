"""What an operator does to a running cluster, with the commands of docs/guides/cluster.md."""
import signal
import time

import lib
import otlp
from fleet import Fleet

QUICK = {"window": "1s", "grace": "0s"}


def walk(report, directory):
    with Fleet(directory, "abcd", store={"shards": 8}, cluster={"certificate_lifetime": "1min"}) as fleet:
        follow(report, fleet)


def follow(report, fleet):
    first, second, third, fourth = fleet.cores
    edge, sent = fleet.add_edge("edge-1", **QUICK), 0

    def send(to=edge, **fields):
        nonlocal sent
        otlp.send(to, [span for name in range(20) for span in otlp.spans(1, "shop", f"op-{name}", **fields)])
        sent += 20

    def agree():
        send()
        for core in fleet.running():
            lib.eventually(60, lambda: lib.counted(core, f'sum({lib.CALLS}{{service_name="shop"}})', sent), every=0.3)

    with report.check("a new core joins, and takes its share of replicas and leads"):
        fleet.start(first, second, third, edge)
        fleet.settle()
        agree()
        assert "fewer than three" in first.refusal("node", "drain", "core-2")
        fleet.start(fourth)
        assert all(core["shards"] > 0 for core in fleet.settle()["cores"])
        lib.eventually(30, lambda: all(core["leaderships"] > 0 for core in first.ctl("node", "list")) or None)
        agree()

    with report.check("the retention in the file of one core expires nothing, and that of the cluster does"):
        then = time.time() - 3 * 86400
        otlp.send(edge, otlp.spans(1, "old", "op", end_ns=int(then * 1e9)))
        old = lambda count: lib.counted(first, f'{lib.CALLS}{{service_name="old"}}', count, at=then + 20)  # noqa: E731
        lib.eventually(30, lambda: old(1))
        third.config["store"] = {"retention": {"raw": "1d"}}
        assert third.stop()[1] == 0
        fleet.start(third)
        fleet.settle()
        agree()
        old(1)
        assert "--force" in first.refusal("settings", "set", "store.retention.raw", "1d")
        assert first.ctl("settings", "set", "store.retention.raw", "1d", "--force")["store.retention.raw"] == "1d"
        lib.eventually(30, lambda: old(0))

    with report.check("a core that is removed while it hangs ends, and a new token brings its machine back"):
        before = fourth.ctl("status")["node"]
        assert "is running" in first.refusal("node", "remove", "core-4")
        fourth.process.send_signal(signal.SIGSTOP)
        lib.eventually(30, lambda: "lack a replica, since core-4 is away: " in first.ctl_text("status") or None)
        assert len(lib.eventually(30, lambda: first.ctl("node", "remove", "core-4"))["cores"]) == 3
        fourth.process.send_signal(signal.SIGCONT)
        assert fourth.process.wait(60) == 1 and "was removed" in open(fourth.log).read()
        fourth.lose_disk()
        fleet.start(fourth)
        assert fourth.ctl("status")["node"] != before
        assert len(fleet.settle()["cores"]) == 4
        agree()

    with report.check("a drained core sends what its own journal holds, and ends"):
        send(second)
        assert len(second.ctl("node", "drain", "core-2")["cores"]) == 3
        assert second.process.wait(30) == 0
        agree()

    with report.check("a core whose disk is lost starts with an empty folder, and all is well again"):
        third.lose_disk()
        send()
        fleet.start(third)
        assert "every shard has three current replicas" in third.ctl_text("status", "--wait")
        agree()

    with report.check("cores and edges renew their certificates, and go on after the first ones have expired"):
        lib.eventually(90, lambda: time.monotonic() > edge.began + 62 or None)
        assert all(20 < node.counters("certificate_remaining_seconds") <= 60 for node in (first, edge))
        agree()

    with report.check("a removed edge ends, and does not start again"):
        first.ctl("edge", "remove", "edge-1", "--force")
        assert edge.process.wait(10) == 1 and "was removed" in open(edge.log).read()
        edge.spawn()
        assert edge.process.wait(30) == 1
