"""The gate for every change: the Rust tests, lints, the simulator, and the quick suites.

A test or a suite that has passed on this machine is left out until one of its inputs changes. Without a record of such
a pass, it runs. With warm caches and two cores the gate has to stay under 12 minutes. Slower checks belong in .ci/full.
"""

import argparse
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
UNREAD = *FOR_DEVELOPERS, "*.rs", ".ci/record.tsv", ".github/*"
UNREAD_BY_RUST = *UNREAD, "*.py", "terraform/*", "README.md"
# What all suites depend on.
SHARED = "builds.py", "conftest.py", "skips.py", "pyproject.toml", "requirements.txt"
HARNESS = "Makefile", ".ci/*", "testing/harness/*", "testing/ci/*", *(f"testing/{name}" for name in SHARED)


class Gate(Run):
    def __init__(self, runs_all):
        super().__init__()
        self._runs_all = runs_all
        self._passes = Passes(builds.TARGET.parent / "passes.json")

    def rust_tests(self):
        described = rust.binaries()
        data = dict(self.files)
        for variable in ("PROMQLTEST_DIR", "PROMQL_GOLDEN_DIR"):
            data[variable] = variable in os.environ and file_hashes(Path(os.environ[variable]))
        inputs = {
            binary: digest(data, without=UNREAD_BY_RUST, programs=[description["binary-path"]])
            for binary, description in described.items()
            if description["testcases"]
        }
        due = {binary: inputs[binary] for binary in inputs if self._is_due(binary, inputs[binary])}
        print(f"{len(inputs) - len(due)} of {len(inputs)} test binaries have passed before with the same inputs.")
        passed = not due or rust.run("-E", " | ".join(f"binary_id(={binary})" for binary in due))
        self._passes.record(due, passed)
        return rust.has_only_allowed_skips(described) and passed

    def simulator(self):
        program = builds.provide("sim")
        inputs = digest(self.files, only=["testing/ci/*"], programs=[program])
        if not self._is_due("sim", inputs):
            print("This build has passed before.")
            return True
        passed = command("nice", program, "--scripts", "--start=1", "--seeds=4")
        self._passes.record({"sim": inputs}, passed)
        return passed

    def suites(self, output):
        binary = builds.provide("debug")
        web = [*HARNESS, "node/web/*", "testing/suites/web/*"]
        terraform = [*HARNESS, "terraform/*", "deploy/*", "testing/suites/terraform/*"]
        for name, selection, inputs in (
            ("e2e", ["-m", "e2e and not long", "-n4"], {"without": [*UNREAD, "terraform/*"], "programs": [binary]}),
            ("web-browser", ["-m", "web", "-k", "browser"], {"only": web, "programs": [binary]}),
            ("web-sources", ["-m", "web", "-k", "not browser"], {"only": web}),
            ("terraform", ["-m", "terraform and not long"], {"only": terraform}),
        ):
            inputs = digest(self.files, **{"without": [".ci/record.tsv"], **inputs})
            if not self._is_due(name, inputs):
                self.add(Result(name, "PASS", 0, "has passed before with the same inputs"))
                continue
            pytest = *PYTEST, "testing", "--durations=5", *selection
            options = {"env": {"TRIBUTARY_BIN": binary}, "stdout": output, "stderr": output}
            result = self.step(name, lambda pytest=pytest, options=options: command(*pytest, **options))
            self._passes.record({name: inputs}, result.verdict == "PASS")

    def is_tree_unchanged(self):
        """The test that wrote into the tree is not known, and must not be left out of the next run."""
        if not (is_unchanged := super().is_tree_unchanged()):
            self._passes.forget_all()
        return is_unchanged

    def _is_due(self, name, inputs):
        return self._runs_all or not self._passes.has_passed(name, inputs)


def main():
    parser = argparse.ArgumentParser(".ci/run", description=__doc__)
    parser.add_argument("--all", action="store_true", help="also run what has passed before")
    gate = Gate(parser.parse_args().all)
    for name, action in (
        ("setup", setup),
        ("build", lambda: builds.provide("tests") and builds.provide("debug")),
    ):
        if gate.step(name, action).verdict != "PASS":
            gate.finish()
    gate.step("ci", lambda: command(*PYTEST, "testing", "-m", "ci"))
    gate.step("promqltest", rust.provide_conformance_data)
    gate.step("promql-golden", rust.has_golden_data)
    gate.step("test", gate.rust_tests)

    # The suites mostly wait, so they run beside the steps that compute.
    with tempfile.TemporaryFile("w+") as output, ThreadPoolExecutor() as threads:
        suites = threads.submit(gate.suites, output)
        gate.step("lint", lambda: command("nice", "make", "lint"))
        gate.step("sim", gate.simulator)
        suites.result()
        output.seek(0)
        print(f"\n== the output of the suites\n{output.read()}")
    gate.finish()


if __name__ == "__main__":
    main()
