"""Another time of day for the processes of a test."""

import time
from pathlib import Path

from testing.harness import tools


class ShiftedClock:
    """A clock that starts at `second`. Processes get it through `environment`, which programs in Go ignore."""

    def __init__(self, second):
        tools.require("faketime")
        [library] = Path("/usr/lib").glob("*/faketime/libfaketime.so.1")
        self.offset = round(second - time.time())
        self.environment = {
            "LD_PRELOAD": str(library),
            "FAKETIME": f"{self.offset:+d}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def now(self):
        return time.time() + self.offset

    def seconds_until(self, second):
        return max(0, second - self.now())
