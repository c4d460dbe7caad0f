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


def add_arguments(parser):
    parser.add_argument(
        "--allow-missing-golden-data",
        action="store_true",
        help="list PromQL's golden queries as skipped, and not as failed, if this machine lacks their data",
    )


def check_conformance_data(run, options):
    """Adds a step for each folder of PromQL's conformance data, and names the folders in the environment."""
    for variable, name in (("PROMQLTEST_DIR", "promqltest"), ("PROMQL_GOLDEN_DIR", "promql-golden")):
        if (CONFORMANCE / name).is_dir():
            os.environ.setdefault(variable, str(CONFORMANCE / name))
    scripts = os.environ.setdefault("PROMQLTEST_DIR", str(Path(os.environ["TRIBUTARY_CACHE"], "promqltest")))
    run.step("promqltest data", lambda: command(".ci/setup", "promqltest", scripts))
    run.step("promql-golden data", lambda: has_golden_data(options.allow_missing_golden_data))


def has_golden_data(may_be_missing):
    folder = os.environ.get("PROMQL_GOLDEN_DIR")
    if not folder and may_be_missing:
        raise Skipped("PROMQL_GOLDEN_DIR is not set, so the golden queries do not run")
    if not (exists := bool(folder) and Path(folder).is_dir()):
        print(
            "The data of PromQL's golden queries is missing. Name its folder in PROMQL_GOLDEN_DIR: see CONTRIBUTING.md."
        )
    return exists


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


def run_with_plain_cargo():
    """Runs `cargo test` as somebody without .ci/env would, except that RocksDB may be the downloaded library.

    All checks of the compiler are on, also those of unsafe code that .ci/rustc turns off, and zstd is the bundled one,
    as in a release. The build has its own folder, since Cargo would otherwise compile zstd again for each other step.
    """
    folder = Path(os.environ["CARGO_BUILD_BUILD_DIR"], "cargo-test")
    unset = "--unset=RUSTC_WORKSPACE_WRAPPER", "--unset=ZSTD_SYS_USE_PKG_CONFIG"
    # An incremental cache would take gigabytes, and rarely be current.
    env = {"CARGO_TARGET_DIR": str(folder), "CARGO_BUILD_BUILD_DIR": str(folder), "CARGO_INCREMENTAL": "0"}
    return command("env", *unset, "cargo", "test", "--locked", "--no-fail-fast", env=env)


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
