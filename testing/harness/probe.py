"""Measures for how long a request fails during a fault."""

import http.client
import itertools
import threading
import time


class Probe:
    """Repeats a request in a thread, and records its failures and the times of its successes."""

    def __init__(self, request, every):
        self.successes, self.failures, self.over = [], [], threading.Event()
        self.began = self.ended = time.monotonic()
        self.thread = threading.Thread(target=self._run, args=(request, every), daemon=True)
        self.thread.start()

    def stop(self):
        self.over.set()
        self.thread.join()

    def longest_pause(self):
        return max(later - earlier for earlier, later in itertools.pairwise([self.began, *self.successes, self.ended]))

    def __str__(self):
        total = len(self.successes) + len(self.failures)
        return f"{len(self.failures)} of {total} failed, longest pause {self.longest_pause():.1f} s {self.failures[:3]}"

    def _run(self, request, every):
        while not self.over.wait(every):
            try:
                request()
                self.successes.append(time.monotonic())
            except (AssertionError, OSError, http.client.HTTPException) as error:
                self.failures.append(f"{time.strftime('%X')} {error!s:.200}")
        self.ended = time.monotonic()
