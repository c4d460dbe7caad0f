"""A sender that outlasts every fault."""

import http.client
from functools import partial

from testing.benchmarks.scenarios.soak.run import PATIENCE_SECONDS
from testing.harness.waiting import eventually

RETRYABLE_STATUSES = 429, 503


def send_all(post, bodies):
    """Repeats each request until it is acknowledged.

    After an outage it also repeats the request before, as if the response to that had been lost.
    """

    def is_acknowledged(body):
        try:
            reply = post(body)
        except OSError, http.client.HTTPException:
            return False
        if reply.status >= 300 and reply.status not in RETRYABLE_STATUSES:
            raise RuntimeError(f"a request was refused: {reply}")
        return reply.status < 300

    previous = []
    for body in bodies:
        if not is_acknowledged(body):
            for repeated in *previous, body:
                eventually(partial(is_acknowledged, repeated), PATIENCE_SECONDS)
        previous = [body]
