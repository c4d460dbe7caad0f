"""The Rust tests, as cargo-nextest runs them."""

import json
import os
import shutil
from pathlib import Path
from xml.etree import ElementTree

from testing import builds, skips
from testing.ci.run import CHECKOUT, Skipped, command
from testing.harness import ROOT, processes, write_file

OPTIONS = "--locked", "--workspace", "--exclude", "tributary-sim"
CONFORMANCE = CHECKOUT.parent / "shared/conformance"


def provide_conformance_data():
    """Names the data of the two PromQL conformance tests. A test whose folder is named fails if that is missing."""
    for variable, name in (("PROMQLTEST_DIR", "promqltest"), ("PROMQL_GOLDEN_DIR", "promql-golden")):
        if (CONFORMANCE / name).is_dir():
            os.environ.setdefault(variable, str(CONFORMANCE / name))
    scripts = os.environ.setdefault("PROMQLTEST_DIR", str(Path(os.environ["TRIBUTARY_CACHE"], "promqltest")))
    return command(".ci/setup", "promqltest", scripts)


def has_golden_data():
    if "PROMQL_GOLDEN_DIR" not in os.environ:
        raise Skipped("PROMQL_GOLDEN_DIR is not set: see CONTRIBUTING.md")
    return True


def binaries():
    """Each test binary's description, by its id."""
    listing = processes.run(["cargo", "nextest", "list", *OPTIONS, "--message-format=json"], cwd=ROOT, timeout=None)
    return json.loads(listing.stdout)["rust-suites"]


def has_only_allowed_skips(described):
    ignored = [
        f"{binary} {name}"
        for binary, description in described.items()
        for name, case in description["testcases"].items()
        if case["ignored"] and not skips.is_allowed(f"{binary} {name}")
    ]
    for test in ignored:
        print(skips.complaint(test, "it has #[ignore]"))
    return not ignored


def run_binaries(ids):
    return run("-E", " | ".join(f"binary_id(={binary})" for binary in ids))


def run(*arguments, **env):
    """Runs tests, and prints the slowest ones from a JUnit report outside the tree."""
    folder = builds.TARGET / "nextest"
    shutil.rmtree(folder, ignore_errors=True)
    reporting = f'[store]\ndir = "{folder}"\n[profile.default.junit]\npath = "junit.xml"\n'
    config = write_file(folder, "config.toml", (ROOT / ".ci/nextest.toml").read_text() + reporting)
    passed = command(
        "cargo", "nextest", "run", f"--config-file={config}", *OPTIONS, "--no-fail-fast", *arguments, env=env
    )
    [report] = folder.glob("*/junit.xml")
    cases = sorted(ElementTree.parse(report).iter("testcase"), key=lambda case: -float(case.get("time", 0)))
    print(f"The slowest tests, from {report}:")
    for case in cases[:10]:
        print(f"{float(case.get('time', 0)):8.1f} s  {case.get('classname')} {case.get('name')}")
    return passed
