"""The gate's record of what has passed on this machine, with which inputs, and at which commit."""

import fnmatch
import hashlib
import json
import os
import threading


class Passes:
    def __init__(self, path, commit):
        """New passes are recorded with `commit`."""
        self._path = path
        self._commit = commit
        self._lock = threading.Lock()
        try:
            self._passes = json.loads(path.read_text())
        except FileNotFoundError, ValueError:
            self._passes = {}

    def passed_at(self, name, inputs):
        """The commit at which `name` has passed with these inputs, or None."""
        match self._passes.get(name):
            case {"inputs": earlier, "commit": commit} if earlier == inputs:
                return commit
        return None

    def record(self, inputs_by_name, passed):
        """A failure also cancels an earlier pass with the same inputs."""
        with self._lock:
            for name, inputs in inputs_by_name.items():
                self._passes[name] = {"inputs": inputs, "commit": self._commit} if passed else None
            self._path.write_text(json.dumps(self._passes, indent=1))

    def forget_all(self):
        self._path.unlink(missing_ok=True)


def digest(files, only=("*",), without=(), programs=()):
    """A hash of those `files` whose names match, and of these compiled programs.

    Cargo writes a program again whenever one of its sources has changed, so its modification time stands for them all.
    """

    def matches(name, patterns):
        return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)

    chosen = {name: content for name, content in files.items() if matches(name, only) and not matches(name, without)}
    stamps = [(status.st_mtime_ns, status.st_size) for status in map(os.stat, programs)]
    return hashlib.sha256(repr((sorted(chosen.items()), stamps)).encode()).hexdigest()
