"""Measures for how long writes and answers pause while a cluster changes, and notices totals that fall.

The pause of writes is the longest time that any edge has waited for an acknowledgement, rounded up to a bucket of
`tributary_edge_ack_seconds`. A probe edge with windows of a second writes to all shards, so that no pause of a second is missed.
"""
import contextlib
import threading
import time

import lib  # of the end-to-end walk
import otlp

ASK_EVERY = 0.2


class Pauses:
    def __init__(self, fleet, probe, calm_seconds):
        self.fleet, self.probe, self.calm_seconds = fleet, probe, calm_seconds
        self.over, self.unanswered, self.answers, self.falls = threading.Event(), 0, 0, []
        self.away = set()  # cores that are being stopped, of which no answer is expected
        threading.Thread(target=self.send, daemon=True).start()
        for core in fleet.cores:
            threading.Thread(target=self.ask, args=(core,), daemon=True).start()
        print("| change | took | longest pause of writes | of answers |\n|---|---|---|---|", flush=True)

    @contextlib.contextmanager
    def during(self, change):
        """Prints a row about what happens inside, and in the calm time after it."""
        before, began, self.unanswered = self.acknowledged(), time.monotonic(), 0
        yield
        took = time.monotonic() - began
        time.sleep(self.calm_seconds)
        longest = 0
        for pid, buckets in self.acknowledged().items():
            added = {float(bound): count - before.get(pid, {}).get(bound, 0) for bound, count in buckets.items()}
            longest = max(longest, min(bound for bound, count in added.items() if count == max(added.values())))
        print(f"| {change} | {took:.1f} s | ≤ {longest:g} s | {self.unanswered:.2f} s |", flush=True)

    def acknowledged(self):
        return {edge.process.pid: edge.by_label("tributary_edge_ack_seconds_bucket", "le") for edge in self.fleet.edges}

    def core_of_probe(self):
        """The core whose loss is the worst for the probe."""
        [name] = [edge["core"] for edge in self.fleet.running()[0].ctl("edge", "list") if edge["region"] == self.probe.name]
        return next(core for core in self.fleet.cores if core.name == name)

    def send(self):
        while not self.over.wait(0.5):
            with contextlib.suppress(OSError):
                otlp.send(self.probe, otlp.spans(1, "probe", "op"))

    def ask(self, core):
        highest, since = 0, None
        while not self.over.wait(ASK_EVERY):
            if not (core.is_running() and core.banner) or core in self.away:
                since = None
                continue
            process, since = core.process, since or time.monotonic()
            try:
                total = lib.total(core.query(f"sum({lib.CALLS})"))
            except Exception:  # whatever it was, it is no answer
                total = None
            if core.process is not process or not core.is_running() or core in self.away:
                since = None
                continue
            self.unanswered = max(self.unanswered, time.monotonic() - since)
            if total is not None:
                if total < highest:
                    self.falls.append(f"{time.strftime('%T')} {core.name}: from {highest:.0f} to {total:.0f}")
                highest, since, self.answers = total, None, self.answers + 1

    def end(self):
        """Returns the number of totals that fell."""
        self.over.set()
        print(f"\n{len(self.falls)} of {self.answers:,} totals were lower than the one before", *self.falls[:20], sep="\n")
        return len(self.falls)
