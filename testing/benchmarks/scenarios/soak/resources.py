"""The memory, open files and threads of the nodes, in the second and in the last quarter of the run."""

import collections
import contextlib
import http.client
import json
import math
import os
import statistics

from testing.benchmarks.scenarios.soak.report import time_of_day

INTERVAL_SECONDS = 10
MAX_CHANGE = 0.1
MEASURES = {
    # The kernel drops and reloads the pages of the program as it likes.
    "anonymous memory, MiB": lambda node: node.memory_mib("RssAnon"),
    "open files": lambda node: len(os.listdir(f"/proc/{node.process.pid}/fd")),
    "threads": lambda node: len(os.listdir(f"/proc/{node.process.pid}/task")),
}
COLUMNS = "node", "mean", "first quarter", "second", "third", "last", "last ÷ second"


class Resources:
    """A restart would hide a leak, so only the processes that live from the first quarter to the end get a verdict."""

    def __init__(self, run):
        self.run = run
        self.early_processes = {}
        self.values = collections.defaultdict(list)
        for node in run.nodes:
            run.in_background("resources are measured up to the end", self.keep_measuring, node)

    def keep_measuring(self, node):
        run = self.run
        with open(node.directory / "resources.jsonl", "w", buffering=1) as log:
            for second in run.ticks(INTERVAL_SECONDS):
                # A process that has just been killed has no figures.
                with contextlib.suppress(OSError, TypeError, http.client.HTTPException):
                    if not run.is_faulty(node, since=second):
                        print(json.dumps(self.measure(node, second)), file=log)

    def measure(self, node, second):
        quarter = 4 * (second - self.run.start) // (self.run.end - self.run.start)
        if quarter == 0:
            self.early_processes[node] = node.process
        figures = {name: measure(node) for name, measure in MEASURES.items()}
        for name, value in figures.items():
            self.values[node, name, quarter].append(float(value))
        consumers = node.counters_by("tributary_memory_bytes", "consumer")
        return {"time": time_of_day(second), **figures, "CPU seconds": node.cpu_seconds(), "bytes": consumers}

    def check(self):
        run = self.run
        survivors = [node for node, process in self.early_processes.items() if process.poll() is None]
        with run.check("two cores and two edges live from the first quarter to the end") as result:
            result.measured = ", ".join(node.name for node in survivors)
            roles = collections.Counter(node.role for node in survivors)
            assert roles["core"] >= 2 and roles["edge"] >= 2, f"only these have: {result.measured}"
        for name in MEASURES:
            for node in run.nodes:
                means = [statistics.mean(self.values[node, name, quarter] or [math.nan]) for quarter in range(4)]
                _, second, _, last = means
                title = node.name if node in survivors else f"{node.name}, restarted"
                run.report.tables[COLUMNS].append((title, name, *means, last / second))
                if node in survivors:
                    with run.check(f"{name}: the last quarter is within {MAX_CHANGE:.0%} of the second", node.name):
                        assert abs(last - second) <= MAX_CHANGE * second, f"from {second:,.0f} to {last:,.0f}"
