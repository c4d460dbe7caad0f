"""Measures for how long clients, edges and queries have to wait while machines change."""
import contextlib
import http.client
import re
import threading
import time

import lib
import otlp

EVERY_SECONDS = 0.2
FAILURES = (OSError, AssertionError, ValueError, http.client.HTTPException)


class Watch:
    def __init__(self, balancer, cores, edges):
        self.balancer, self.cores, self.edges = balancer, cores, edges
        self.over, self.longest, self.falls, self.highest, self.buckets = threading.Event(), {}, [], 0, {}

    def __enter__(self):
        for target, arguments in ((self.repeat, ("spans", self.send)), (self.repeat, ("answers", self.ask)), (self.read_edges, ())):
            threading.Thread(target=target, args=arguments, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.over.set()

    @contextlib.contextmanager
    def during(self, note):
        self.longest = dict.fromkeys(("spans", "answers", "batches"), 0)
        yield
        waits = "longest wait of spans {spans:.2f} s, of answers {answers:.2f} s, of batches ≤ {batches:g} s".format(**self.longest)
        note.say("; ".join(filter(None, [note.text, waits])))

    def note(self, what, seconds):
        self.longest[what] = max(self.longest.get(what, 0), seconds)

    def repeat(self, what, attempt):
        while not self.over.wait(EVERY_SECONDS):
            began = time.monotonic()
            while not self.over.is_set():
                try:
                    attempt()
                    break
                except FAILURES:
                    time.sleep(0.02)
            self.note(what, time.monotonic() - began)

    def send(self):
        otlp.send(self.balancer, otlp.spans(1, "watch", "op"))

    def ask(self):
        """Stays with a core until it fails, as a balancer would."""
        core = self.cores[0]
        try:
            reply = lib.http_request(lib.API, "GET", f"/api/v1/query?query=sum({lib.CALLS})", None, core.headers, core.host, timeout=2, tls=core.tls)
            assert reply.status == 200
        except FAILURES:
            self.cores = self.cores[1:] + [core]
            raise
        total = float(reply.json()["data"]["result"][0]["value"][1])
        if total < self.highest:
            self.falls.append(f"{time.strftime('%T')} {core.name}: from {self.highest:.0f} to {total:.0f}")
        self.highest = total

    def read_edges(self):
        """The edges know how long the cores have taken to acknowledge their batches."""
        while not self.over.wait(1):
            for edge in self.edges:
                with contextlib.suppress(*FAILURES):
                    page = edge.request(lib.SELF_METRICS, "GET", "/metrics").body.decode()
                    now = {float(bound): float(count) for bound, count in re.findall(r'^tributary_edge_ack_seconds_bucket\{.*le="(.*?)".*\} (\S+)$', page, re.M)}
                    before = self.buckets.get(edge.name, now)
                    self.buckets[edge.name] = now
                    has_restarted = max(now.values()) < max(before.values())
                    added = now if has_restarted else {bound: count - before[bound] for bound, count in now.items()}
                    self.note("batches", min(bound for bound, count in added.items() if count == max(added.values())))
