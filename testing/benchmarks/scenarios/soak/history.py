"""The data folder with which the first core starts."""

import fcntl
import shutil
import time
from dataclasses import replace

from testing.benchmarks.scenarios.company.core import WINDOW, Core, kept_folder
from testing.benchmarks.scenarios.company.data_set import floor_to, new_origin
from testing.harness import write_file
from testing.harness.traffic import DAY


class History:
    """A data set from `origin` to `end`, which is `lead_seconds` before `midnight`.

    It continues a copy of the data that the benchmark `company` keeps, if that exists in the format of the binary.
    """

    def __init__(self, data_set, scratch, lead_seconds):
        self.data_set = data_set
        with Core(replace(data_set, otlp_seconds=0), scratch / "history") as core:
            is_kept = copy_kept(kept_folder(data_set, scratch), core)
            earliest_end = core.sent_until() + WINDOW if is_kept else time.time() - DAY
            self.midnight = floor_to(earliest_end + lead_seconds, DAY) + DAY
            self.end = floor_to(self.midnight - lead_seconds, WINDOW)
            if not is_kept:
                write_file(core.directory, core.history.name, {"origin": new_origin(data_set.seconds, self.end)})
                core.progress.write_text(str(core.facts()["origin"]))
            core.set_clock(self.end)
            core.write_deltas(self.end)
            self.origin = core.facts()["origin"]
            self.data = core.data


def copy_kept(kept, core):
    """Returns whether there was anything to copy."""
    if not kept.exists():
        return False
    with open(kept.parent / "tributary.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if (kept / core.progress.name).exists():
            shutil.copytree(kept, core.directory)
    return core.progress.exists()
