"""A client that remembers how many of its spans were acknowledged.

Each sender has its own span names and one request in flight. After a crash, at most one of its requests was sent but
not answered. That request may have been counted or not, but only as a whole.
"""

import contextlib
import http.client
import random
import threading
import time
from collections import Counter

from testing.harness import otlp
from testing.harness.ports import OTLP_HTTP
from testing.harness.waiting import DEADLINE_SECONDS

SERVICE = "crash"


class Sender:
    def __init__(self, name, seed):
        self.draw, self.names = random.Random(seed), [f"{name}-{number}" for number in range(5)]
        self.acknowledged, self.unanswered, self.refusals = Counter(), Counter(), []

    def start(self, server):
        """Sends random requests in a thread until the node is gone. Returns the thread."""
        self.has_answer = False
        thread = threading.Thread(target=self._send, args=(server.port(OTLP_HTTP),), daemon=True)
        thread.start()
        return thread

    def compare(self, found):
        """Checks the node's counts by span name, and learns from them whether the unanswered request was counted."""
        own = Counter({name: int(found.get(name, 0)) for name in self.names})
        assert not self.refusals, self.refusals
        assert own in (self.acknowledged, self.acknowledged + self.unanswered), (
            f"found {own}, acknowledged {self.acknowledged}, unanswered {self.unanswered}"
        )
        self.acknowledged, self.unanswered = own, Counter()

    def _send(self, port):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_SECONDS)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            while True:
                names = self.draw.sample(self.names, self.draw.randint(1, 3))
                self.unanswered = Counter({name: self.draw.choice((1, 1, 2, 7, 50)) for name in names})
                body, content_type = self._encode(self.unanswered)
                connection.request("POST", "/v1/traces", body, {"Content-Type": content_type})
                answer = connection.getresponse()
                content, self.has_answer = answer.read(), True
                if answer.status != 200 or content_type == otlp.PROTOBUF and otlp.partial_success_bytes(content)[0]:
                    self.refusals.append((answer.status, content))
                    return
                self.acknowledged += self.unanswered

    def _encode(self, counts):
        """Most spans end now. One in eight ended up to 15 s ago, in a window that may be closed already."""
        now, batch = time.time_ns(), []
        for name in counts.elements():
            age = self.draw.randrange(15 * 10**9) if self.draw.random() < 1 / 8 else 0
            batch.append(otlp.Span(SERVICE, name, now - age, self.draw.randrange(1, 3 * 10**9)))
        if self.draw.random() < 0.3:
            return otlp.as_json(batch), otlp.JSON
        return otlp.as_protobuf(batch), otlp.PROTOBUF
