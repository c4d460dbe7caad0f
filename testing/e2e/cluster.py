"""A core and edges as processes of their own: what the edges count arrives exactly once, whoever is away meanwhile."""
import json
import os
import shutil
import subprocess
import time

import lib
import otlp

CLUSTER = os.path.join(os.path.dirname(lib.__file__), "..", "..", "deploy", "cluster")
P99 = f"histogram_quantile(0.99, sum by (le, service_name) ({lib.LATENCY}))"


def walk(report, directory):
    run(directory, 1, 3, lambda: follow(report, directory))


def replicas(report, directory):
    run(directory, 5, 2, lambda: follow_replicas(report, directory))


def run(directory, cores, edges, follow):
    command = [CLUSTER, "--binary", lib.default_binary(), "--cores", str(cores), "--edges", str(edges),
               "--dir", os.path.join(directory, "cluster"), "--port-offset", str(lib.free_offset())]
    with open(os.path.join(directory, "cluster.log"), "w") as log:
        running = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        follow()
    finally:
        running.terminate()
        running.wait(30)


def started(directory):
    file = os.path.join(directory, "cluster", "cluster.json")
    processes = lib.eventually(90, lambda: json.load(open(file))["processes"] if os.path.exists(file) else None)
    processes = [Process(process) for process in processes]
    for process in processes:
        process.ready()
    return processes


def ctl(core, *arguments):
    address = f"localhost:{core.port(lib.API) - 9090 + 7444}"
    command = [lib.default_binary(), "ctl", *arguments, "--address", address, "-o", "json"]
    return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)


def follow_replicas(report, directory):
    sent = 0

    def send(count):
        nonlocal sent
        for number in range(count):
            otlp.send(edges[number % 2], otlp.spans(1, "shop", "op"))
        sent += count

    def agree(some):
        for core in some:
            lib.eventually(60, lambda: lib.counted(core, f'sum({lib.CALLS}{{service_name="shop"}})', sent), every=0.5)

    def leads(core):
        status = ctl(core, "status")
        return next(other["leaderships"] for other in status["cores"] if other["node"] == status["node"])

    def answers(core):
        queries = [P99, f"sum by (region) ({lib.CALLS})", f"{lib.CALLS}", "count by (__name__) ({service_name='shop'})"]
        return [core.query(query) for query in queries]

    with report.check("five cores form a cluster, none of them has all shards, and each gives the same answers"):
        *cores, first, second = started(directory)
        edges = [first, second]
        ctl(cores[0], "status", "--wait")
        send(100)
        agree(cores)
        status = ctl(cores[0], "status")
        shards = len(status["shards"])
        assert sum(map(leads, cores)) == shards, status
        held = {core["name"]: core["shards"] for core in status["cores"]}
        assert sum(held.values()) == 3 * shards and max(held.values()) < shards, held
        expected = answers(cores[0])
        assert all(expected) and all(answers(core) == expected for core in cores), [answers(core) for core in cores]

    with report.check("the cluster goes on without the core that leads the most shards, which catches up later"):
        lost = max(cores, key=leads)
        lost.kill()
        send(50)
        agree([core for core in cores if core is not lost])
        lost.start()
        send(10)
        agree(cores)
    for process in (*cores, *edges):
        process.kill()


def follow(report, directory):
    with report.check("a core and three edges start, and say where they listen"):
        core, *edges = started(directory)
        assert [edge.region for edge in edges] == ["eu-1", "us-1", "eu-1"]

    with report.check("counts of several edges add up as those of one"):
        end = time.time_ns()
        for number in range(300):
            part = [(edges[number % 3], "split"), (edges[0], "whole")]
            for edge, service in part:
                duration = 1_000_000 * (1 + number * number // 100)
                otlp.send(edge, otlp.spans(1, service, "op", end_ns=end, duration_ns=duration))
        found = lib.eventually(30, lambda: lib.counted(core, f"sum by (service_name, region) ({lib.CALLS})", 600), every=0.5)
        assert sorted(found.values()) == [100, 200, 300], found
        split, whole = core.query(P99).values()
        assert split == whole and split > 0, (split, whole)

    with report.check("an edge refuses queries, and names a core"):
        reply = lib.http_request(edges[0].port(lib.API), "GET", "/api/v1/query?query=up")
        assert reply.status == 503 and "ask a core" in reply.json()["error"], reply

    with report.check("tributary ctl lists the edges, also those that are away, and removes one, whose machine enrols again"):
        status = ctl(core, "status")
        assert all(shard["failure"] is None and shard["entries"] > 0 for shard in status["shards"]), status
        listed = {edge["name"]: edge["region"] for edge in ctl(core, "edge", "list") if edge["connected"]}
        assert listed == {"edge/edge-1": "eu-1", "edge/edge-2": "us-1", "edge/edge-3": "eu-1"}, listed
        removed = ctl(core, "edge", "remove", "edge-3", "--force")
        assert [edge["name"] for edge in removed] == ["edge/edge-3"], removed
        edges[2].kill()
        shutil.rmtree(edges[2].command[edges[2].command.index("--data") + 1])
        edges[2].start()

    with report.check("a core that is away costs nothing, nor does an edge that is killed meanwhile"):
        core.kill()
        for edge in edges:
            otlp.send(edge, otlp.spans(10, "later", "op"))
        edges[1].kill()
        edges[1].start()
        core.start()
        for edge in edges:
            otlp.send(edge, otlp.spans(5, "later", "op"))
        lib.eventually(60, lambda: lib.counted(core, f'sum({lib.CALLS}{{service_name="later"}})', 45), every=0.5)
    for process in (core, *edges):
        process.kill()


class Process(lib.Server):
    """A process of the cluster, which can be killed and started again by its command."""

    def __init__(self, described):
        super().__init__("", 0)
        self.region, self.pid, self.command = described["region"], described["pid"], described["command"]
        self.ports = {lib.OTLP_HTTP: described["otlp_http"], lib.OTLP_GRPC: described["otlp_grpc"], lib.API: described["api"]}
        self.child = None

    def port(self, standard):
        return int(self.ports[standard].rsplit(":", 1)[1])

    def kill(self):
        if self.child:
            self.child.kill()
            self.child.wait()
        elif self.pid:
            subprocess.run(["kill", "-9", str(self.pid)], stderr=subprocess.DEVNULL)
            self.pid = None

    def start(self):
        self.child = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.ready()

    def ready(self):
        """Waits until it answers."""
        def answers():
            try:
                return lib.http_request(self.port(lib.API), "GET", "/", timeout=1).status == 200 or None
            except OSError:
                return None
        lib.eventually(30, answers)
