"""Sends the requests of one page as a browser would, and keeps what became of them."""

import concurrent.futures
import contextlib
import http.client
import threading
import urllib.parse

from testing.benchmarks.promql import TIMEOUT_SECONDS
from testing.harness.client import http_request
from testing.harness.ports import API

# What browsers open to one server over HTTP/1.1.
CONNECTIONS = 6


class Refused(AssertionError):
    pass


class Browser:
    """It never sends `Cache-Control`, so no response comes from the core's shared responses."""

    def __init__(self, client, tenant="default"):
        self.client, self.headers = client, {"X-Scope-OrgID": tenant}
        self.connections = threading.Semaphore(CONNECTIONS)
        self.times, self.refusals, self.warnings = [], [], []  # Each has pairs, of which the second is the request.

    def get(self, path, **form):
        """The data of the response to GET /api/v1/PATH."""
        what = f"{path} {' '.join(f'{name}={value}' for name, value in form.items())}"
        url = f"/api/v1/{path}?{urllib.parse.urlencode(form)}"
        try:
            with self.connections:
                reply = http_request(self.client.port(API), "GET", url, headers=self.headers, timeout=TIMEOUT_SECONDS)
            assert reply.status == 200, reply
        except (AssertionError, OSError, http.client.HTTPException) as error:
            self.refusals.append((str(error), what))
            raise Refused(f"{what}: {error}") from error
        self.times.append((1000 * reply.seconds, what))
        response = reply.json()
        self.warnings += [(warning, what) for warning in response.get("warnings", [])]
        return response["data"]

    def open(self, page):
        """Loads as much of a page as is not refused."""
        with contextlib.suppress(Refused):
            page(self)


def together(*calls):
    """Calls the functions at the same time, and returns their results when all have ended."""
    with concurrent.futures.ThreadPoolExecutor(max(1, len(calls))) as threads:
        futures = [threads.submit(call) for call in calls]
    return [future.result() for future in futures]
