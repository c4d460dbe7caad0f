"""The last result of each step of `.ci/full` on this machine."""

import csv
from typing import NamedTuple

NEVER = "-"


class Entry(NamedTuple):
    result: str = NEVER
    ended: str = NEVER
    """A time in UTC such as 2026-12-29T15:04:05Z. These sort in their order, and after `NEVER`."""
    commit: str = NEVER
    seed: str = NEVER
    scale: str = NEVER
    seconds: str = NEVER


class Record:
    def __init__(self, path, names, scale):
        """Has an entry for each of these steps, and forgets all others."""
        self._path = path
        self.scale = str(scale)
        rows = list(csv.reader(path.read_text().splitlines(), delimiter="\t"))[1:] if path.exists() else []
        known = {row[-1]: Entry(*row[:-1]) for row in rows}
        self.entries = {name: known.get(name, Entry()) for name in names}

    def put(self, name, entry):
        self.entries[name] = entry
        rows = [(*Entry._fields, "step"), *((*entry, name) for name, entry in self.entries.items())]
        self._path.write_text("".join("\t".join(row) + "\n" for row in rows))
