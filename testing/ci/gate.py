"""The gate for every change: the Rust tests, lints, the simulator, and the quick suites.

A test or a suite that has passed on this machine does not run again until one of its inputs changes. It is then
listed as REUSED, with the commit at which it ran. With warm caches and two cores the gate has to stay under 12 minutes.
Slower checks belong in .ci/full.
"""

import argparse
import collections
import functools
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testing import builds
from testing.ci import rust
from testing.ci.passes import Passes, digest
from testing.ci.run import PYTEST, Result, Run, command, file_hashes, setup

# Files that no test reads while it runs. Those that are compiled into a program count through that program.
FOR_DEVELOPERS = "docs/decisions/*", "docs/performance.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md"
UNREAD = *FOR_DEVELOPERS, "*.rs", ".github/*"
UNREAD_BY_RUST = *UNREAD, "*.py", "terraform/*", "README.md"
# What all suites depend on.
SHARED = "builds.py", "conftest.py", "skips.py", "pyproject.toml", "requirements.txt"
HARNESS = "Makefile", ".ci/*", "testing/harness/*", "testing/ci/*", *(f"testing/{name}" for name in SHARED)


class Gate(Run):
    def __init__(self, passes_path, runs_all):
        super().__init__()
        self._runs_all = runs_all
        self._passes = Passes(passes_path, self.commit)

    def step_unless_passed(self, name, inputs, action):
        if commit := self._passed_at(name, inputs):
            self.add(Result(name, "REUSED", 0, reused_from=commit))
        else:
            self._passes.record({name: inputs}, self.step(name, action).verdict == "PASS")

    def binaries_unless_passed(self, inputs, run):
        """Adds one result for the test binaries that `run` gets, and one for each commit that has run the others."""
        by_commit = collections.defaultdict(dict)
        for binary in inputs:
            by_commit[self._passed_at(binary, inputs[binary])][binary] = inputs[binary]
        due = by_commit.pop(None, {})
        for commit, reused in by_commit.items():
            print(f"These test binaries have passed at {commit}, and do not run:", *reused, sep="\n  ")
            self.add(Result(f"test ({len(reused)} of {len(inputs)} binaries)", "REUSED", 0, reused_from=commit))
        if due:
            result = self.step(f"test ({len(due)} of {len(inputs)} binaries)", lambda: run(due))
            self._passes.record(due, result.verdict == "PASS")

    def rust_tests(self):
        described = {}

        def list_tests():
            described.update(rust.binaries())
            return rust.has_only_allowed_skips(described)

        self.step("list of tests", list_tests)
        data = dict(self.files)
        for variable in ("PROMQLTEST_DIR", "PROMQL_GOLDEN_DIR"):
            data[variable] = variable in os.environ and file_hashes(Path(os.environ[variable]))
        inputs = {
            binary: digest(data, without=UNREAD_BY_RUST, programs=[description["binary-path"]])
            for binary, description in described.items()
            if description["testcases"]
        }
        self.binaries_unless_passed(inputs, rust.run_binaries)

    def simulator(self):
        if self.step("build sim", lambda: builds.provide("sim")).verdict == "PASS":
            program = builds.provide("sim")
            inputs = digest(self.files, only=["testing/ci/*"], programs=[program])
            scripts_and_seeds = "nice", program, "--scripts", "--start=1", "--seeds=4"
            self.step_unless_passed("sim", inputs, lambda: command(*scripts_and_seeds))

    def suites(self, output):
        binary = builds.provide("debug")
        web = [*HARNESS, "node/web/*", "testing/suites/web/*"]
        terraform = [*HARNESS, "terraform/*", "deploy/*", "testing/suites/terraform/*"]
        # The chart links to the dashboards, which lie beside it.
        helm = [*HARNESS, "deploy/*", "testing/suites/helm/*"]
        for name, selection, inputs in (
            ("e2e", ["-m", "e2e and not long", "-n4"], {"without": [*UNREAD, "terraform/*"], "programs": [binary]}),
            ("web-browser", ["-m", "web", "-k", "browser"], {"only": web, "programs": [binary]}),
            ("web-sources", ["-m", "web", "-k", "not browser"], {"only": web}),
            ("terraform", ["-m", "terraform and not long"], {"only": terraform}),
            ("helm", ["-m", "helm"], {"only": helm}),
        ):
            inputs = digest(self.files, **inputs)
            pytest = *PYTEST, "testing", "--durations=5", *selection
            options = {"env": {"TRIBUTARY_BIN": binary}, "stdout": output, "stderr": output}
            self.step_unless_passed(name, inputs, functools.partial(command, *pytest, **options))

    def is_tree_unchanged(self):
        """The test that wrote into the tree is not known, and must not be left out of the next run."""
        if not (is_unchanged := super().is_tree_unchanged()):
            self._passes.forget_all()
        return is_unchanged

    def _passed_at(self, name, inputs):
        return None if self._runs_all else self._passes.passed_at(name, inputs)


def main():
    parser = argparse.ArgumentParser(".ci/run", description=__doc__)
    parser.add_argument("--all", action="store_true", help="also run what has passed before")
    rust.add_arguments(parser)
    options = parser.parse_args()
    gate = Gate(builds.TARGET.parent / "passes.json", options.all)
    for name, action in (
        ("setup", setup),
        ("build", lambda: builds.provide("tests") and builds.provide("debug")),
    ):
        if gate.step(name, action).verdict != "PASS":
            gate.finish()
    gate.step("ci", lambda: command(*PYTEST, "testing", "-m", "ci"))
    rust.check_conformance_data(gate, options)
    gate.rust_tests()

    # The suites mostly wait, so they run beside the steps that compute.
    with tempfile.TemporaryFile("w+") as output, ThreadPoolExecutor() as threads:
        suites = threads.submit(gate.suites, output)
        # Any crate below Kafka's binding can break it, so Cargo decides when it has to be compiled again.
        gate.step("lint, with Kafka's binding", lambda: command("nice", "make", "lint", "FEATURES=kafka"))
        gate.simulator()
        suites.result()
        output.seek(0)
        print(f"\n== the output of the suites\n{output.read()}")
    gate.finish()


if __name__ == "__main__":
    main()
