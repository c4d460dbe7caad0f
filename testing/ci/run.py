"""Runs steps, says how long each took, and checks that none wrote into the tree."""

import collections
import hashlib
import json
import os
import shutil
import sys
import time
import traceback
from dataclasses import dataclass
from pathlib import Path

from testing import skips
from testing.ci import commits
from testing.harness import ROOT, processes

CHECKOUT = Path(os.environ.get("TRIBUTARY_CHECKOUT", ROOT))
PYTEST = sys.executable, "-m", "pytest"
# Only a step that hangs takes this long.
TIMEOUT_SECONDS = 4 * 3600
MAX_BUILD_FOLDER_MIB = 20_000


class Skipped(Exception):
    """A step raises this if it cannot run on this machine."""


@dataclass(frozen=True)
class Result:
    name: str
    verdict: str
    """PASS or FAIL if the step has run, REUSED if an earlier pass stands for it, and otherwise SKIP."""
    seconds: int
    note: str = ""
    reused_from: str = ""
    """The commit at which a reused step has run."""

    def __str__(self):
        note = f"passed at {self.reused_from} with the same inputs" if self.reused_from else self.note
        return f"{self.verdict:6}  {self.seconds:4} s  {self.name}{note and ': '}{note}"


class Run:
    """A step that fails does not keep the later ones from running."""

    def __init__(self):
        processes.end_all_on_interrupt()
        self.results = []
        self.commit = commits.describe(CHECKOUT)
        self.files = file_hashes()
        self._began = time.monotonic()

    def seconds(self):
        return time.monotonic() - self._began

    def step(self, name, action):
        """Runs `action`, which returns whether the step has passed."""
        print(f"\n== {name}")
        began = self.seconds()
        note = ""
        try:
            verdict = "PASS" if action() else "FAIL"
        except Skipped as reason:
            is_allowed = skips.is_allowed(name)
            verdict = "SKIP" if is_allowed else "FAIL"
            note = str(reason) if is_allowed else skips.complaint(name, reason)
        except Exception:
            traceback.print_exc()
            verdict = "FAIL"
        return self.add(Result(name, verdict, round(self.seconds() - began), note))

    def add(self, result):
        print(result)
        self.results.append(result)
        return result

    def finish(self):
        self.step("tree", self.is_tree_unchanged)
        print("", *self.results, sep="\n")
        print("took {} min {} s".format(*divmod(round(self.seconds()), 60)))
        print(summary(self.results))
        sys.exit(any(result.verdict == "FAIL" for result in self.results))

    def is_tree_unchanged(self):
        changed = {name for name, _ in self.files.items() ^ file_hashes().items()}
        for name in sorted(changed):
            print(f"The run has changed {name}.")
        return not changed


def summary(results):
    """The last line of a run, such as "7 passed, 2 reused from 1a2b3c4d, 0 failed, 0 skipped"."""
    count = collections.Counter(result.verdict for result in results)
    earlier = " and ".join(sorted({result.reused_from for result in results if result.reused_from}))
    reused = f"{count['REUSED']} reused from {earlier}" if earlier else "0 reused"
    return f"{count['PASS']} passed, {reused}, {count['FAIL']} failed, {count['SKIP']} skipped"


def command(*words, env=None, **options):
    """Runs a program in the tree with further environment variables, and returns whether it has succeeded."""
    return processes.succeeds(words, TIMEOUT_SECONDS, cwd=ROOT, env=os.environ | (env or {}), **options)


def file_hashes(root=ROOT):
    files = sorted(path for path in root.rglob("*") if path.is_file())
    return {str(path.relative_to(root)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def setup():
    return command(".ci/setup", "lint") and command(".ci/setup", "nextest") and free_space()


def free_space():
    """Cargo never deletes what it has built for older commits. Each of its folders has a limit of its own."""
    metadata = processes.run(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT).stdout
    members = [f"--package={package['name']}" for package in json.loads(metadata)["packages"]]
    home = Path(os.environ["CARGO_BUILD_BUILD_DIR"])
    for folder in (home / "debug", home / "release", home / "sim/debug"):
        if is_too_large(folder):
            shutil.rmtree(folder / "incremental", ignore_errors=True)
            profile = ["--release"] if folder.name == "release" else []
            # The libraries of other projects stay.
            command("cargo", "clean", *members, *profile, env={"CARGO_BUILD_BUILD_DIR": str(folder.parent)})
    for folder in filter(is_too_large, (home / "fuzz", home / "dist", home / "cargo-test")):
        shutil.rmtree(folder)
    return True


def is_too_large(folder):
    mib = int(processes.run(["du", "-sm", folder], fails=None).stdout.split()[0]) if folder.exists() else 0
    if mib > MAX_BUILD_FOLDER_MIB:
        print(f"Freeing space in {folder}, which has {mib} MiB.")
    return mib > MAX_BUILD_FOLDER_MIB
