"""All checks that are too slow for .ci/run. Several need root.

Without arguments, all steps run. A name selects a step, and the steps below it: `clients` includes `clients/kafka`. The
programs that the chosen steps need are built first, each once. Each step's result is recorded in the cache folder, with
its commit, seed and duration.
"""

import argparse
import itertools
import json
import os
import re
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testing import builds
from testing.ci import commits, instructions, rust
from testing.ci.record import NEVER, Entry, Record
from testing.ci.run import CHECKOUT, PYTEST, Result, Run, Skipped, command, setup
from testing.harness import ROOT, processes, write_file

# The gate runs these suites whenever their inputs change.
IN_THE_GATE = "web", "terraform", "helm", "ci"
# Only the release workflow builds for arm64, and it runs this test.
IN_THE_RELEASE = "machines/arm64"
# These suites take so long that each of their files is a step.
BY_FILE = "clients", "machines"
# How long a step of a suite takes, until the record says it.
MINUTES = tomllib.loads((ROOT / ".ci/minutes.toml").read_text())
USUAL_MINUTES = 4
# The folder in which cargo-deny looks for RustSec's database. It derives the name from the database's URL.
RUSTSEC_FOLDER = "advisory-db-3157b0e258782691"


@dataclass(frozen=True)
class Step:
    name: str
    needs: tuple[str, ...]
    """The names of its builds."""
    minutes: float
    run: Callable[[], bool]


def main():
    options = parse_arguments()
    documentation = Step("docs", (), 1, lambda: command("make", "docs"))
    steps = [*rust_steps(options), documentation, *suite_steps(options)]
    record = Record(builds.TARGET.parent / "record.tsv", [step.name for step in steps], options.scale)
    if options.groups:
        return print(json.dumps(list(dict.fromkeys(step.name.split("/")[0] for step in steps))))
    chosen = select(steps, options.names)
    if options.list:
        return print_record(longest_waiting_first(chosen, record), record)
    if options.limit:
        chosen = within(options.limit, chosen, record, builds.expected_seconds, options.part)

    run = Run()
    print(f"Commit {run.commit}, --seed {options.seed}. The steps are:", *(step.name for step in chosen), sep="\n  ")
    if run.step("setup", setup).verdict != "PASS":
        run.finish()
    if any(step.name in ("test", "cargo-test") for step in chosen):
        rust.check_conformance_data(run, options)
    needed = builds.with_predecessors(need for step in chosen for need in step.needs)
    built = {name: run.step(f"build {name}", lambda name=name: builds.provide(name)).verdict for name in needed}
    has_started = False
    for step in chosen:
        # The builds may have taken longer than expected. One step still runs, or they would have been in vain.
        if options.limit and has_started and run.seconds() + expected_seconds(step, record) > options.limit:
            continue
        has_started = True
        if all(built[name] == "PASS" for name in step.needs):
            result = run.step(step.name, step.run)
        else:
            result = run.add(Result(step.name, "FAIL", 0, "a build has failed"))
        ended = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        record.put(
            step.name, Entry(result.verdict, ended, run.commit, str(options.seed), record.scale, str(result.seconds))
        )
    print_what_is_left(steps, record, options.limit, run.commit)
    run.finish()


def parse_arguments():
    parser = argparse.ArgumentParser(".ci/full", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STEP")
    parser.add_argument(
        "--for",
        dest="limit",
        type=duration_seconds,
        metavar="TIME",
        help="run the steps that have waited longest and are expected to end in this time, such as 30m or 2h",
    )
    parser.add_argument(
        "--part",
        type=int,
        default=int(time.time()) // 86400,
        help="with --for: the steps that have not run on this machine are divided into parts, and this one comes "
        "first. The number wraps around, and by default rises each day",
    )
    parser.add_argument("--list", action="store_true", help="print the record, beginning with what has waited longest")
    parser.add_argument("--groups", action="store_true", help="print names that select all steps, for a job matrix")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="repeat the seed of an earlier run")
    parser.add_argument("--scale", type=int, default=2, help="how long randomised steps run: 10 is five times as long")
    rust.add_arguments(parser)
    return parser.parse_args()


def duration_seconds(text):
    if not (match := re.fullmatch(r"([1-9]\d*)([mh])", text)):
        raise argparse.ArgumentTypeError("give minutes or hours, such as 30m or 2h")
    return int(match[1]) * {"m": 60, "h": 3600}[match[2]]


def rust_steps(options):
    def simulator(*arguments):
        return lambda: command(builds.provide("sim"), *arguments)

    def histories():
        selection = "binary_id(=tributary-store::store) & test(histories::)"
        return rust.run("--profile=full", "-E", selection, HISTORIES=str(400 * options.scale), SEED=str(options.seed))

    def healings():
        return rust.run("--profile=full", "-E", "test(healings_leave_nothing_that_grows)", TRIBUTARY_HEALINGS="2000")

    def doctests():
        return command("cargo", "test", "--doc", "--workspace", "--exclude=tributary-sim")

    minutes = 10 * options.scale
    fresh_seeds = f"--time={minutes}m", "--scripts", f"--start={options.seed}"
    return [
        Step("lint", (), 8, lambda: command("make", "lint-all")),
        Step("doctests", ("tests",), 1, doctests),
        Step("advisories", (), 0.5, advisories),
        Step("test", ("tests",), 23, lambda: rust.run("--profile=full", TEST_SCALE=str(4 * options.scale))),
        Step("cargo-test", (), 40, rust.run_with_plain_cargo),
        Step("instructions", ("hot-path",), 1, instructions.are_as_recorded),
        Step("histories", ("tests",), 21, histories),
        Step("healings", ("tests",), 14, healings),
        # From 16 seeds on, the simulator also checks that they reach the rare paths.
        Step("sim/rare-paths", ("sim",), 5, simulator("--start=1", "--seeds=16")),
        Step("sim/seeds", ("sim",), minutes + 3, simulator(*fresh_seeds)),
        Step("sim/bugs", ("sim",), 7, simulator("--time=10m", "--bugs", "--start=1")),
    ]


def advisories():
    config = ROOT / ".ci/deny.toml"
    with tempfile.TemporaryDirectory() as folder:
        if copy := os.environ.get("RUSTSEC_DB"):
            clone_advisories(CHECKOUT / copy, Path(folder, RUSTSEC_FOLDER))
            text = config.read_text().replace("[advisories]", f"[advisories]\ndb-path = '{folder}'")
            config = write_file(folder, "deny.toml", text)
        elif not command("cargo", "deny", "fetch", "--config", config, "db"):
            raise Skipped("their database cannot be fetched, and RUSTSEC_DB names no copy")
        return command("cargo", "deny", "--locked", "check", "--config", config, "--disable-fetch", "advisories")


def clone_advisories(copy, clone):
    processes.run(["git", "clone", copy, clone])
    assert any(clone.glob("crates/*/RUSTSEC-*.md")), f"RUSTSEC_DB names {copy}, which has no advisories"
    print(processes.run(["git", "log", "-1", "--format=The database is commit %h of %cs."], cwd=clone).stdout)


def suite_steps(options):
    """Steps for all tests that pytest finds, so that a new test cannot be forgotten."""
    with tempfile.NamedTemporaryFile() as file:
        processes.run([*PYTEST, "testing", "--collect-only", f"--describe={file.name}"], cwd=ROOT)
        tests = [test for test in json.load(file) if test["suite"] not in IN_THE_GATE or test["long_minutes"]]
    for name, group in itertools.groupby(sorted(tests, key=step_name), step_name):
        if name != IN_THE_RELEASE:
            yield suite_step(name, list(group), options)


def step_name(test):
    """A long test is a step of its own, unless its whole file is long, since such tests may share their nodes."""
    words = [test["suite"]]
    if test["long_minutes"]:
        words = ["long", *words]
    if test["long_minutes"] or test["suite"] in BY_FILE:
        words.append(Path(test["id"].split("::")[0]).stem.removeprefix("test_"))
    if test["long_minutes"] and not test["is_file_long"]:
        words.append(test["id"].split("::")[1].removeprefix("test_"))
    return "/".join(words)


def suite_step(name, tests, options):
    # The gate tests the unoptimised binary. Here the same tests get the one that users install.
    needs = tuple(dict.fromkeys("release" if need == "debug" else need for test in tests for need in test["needs"]))
    arguments = [f"--seed={options.seed}", f"--scale={options.scale}", *(f"testing/{test['id']}" for test in tests)]
    if name == "e2e":
        arguments.append("-n4")
    minutes = MINUTES.get(name) or tests[0]["long_minutes"] or USUAL_MINUTES
    return Step(name, needs, minutes, lambda: command(*PYTEST, *arguments, env=builds.variables(needs)))


def select(steps, names):
    def is_below(step, name):
        return f"{step.name}/".startswith(f"{name}/")

    for name in names:
        if not any(is_below(step, name) for step in steps):
            sys.exit(f"There is no step '{name}'. `.ci/full --list` prints them.")
    return [step for step in steps if not names or any(is_below(step, name) for name in names)]


def longest_waiting_first(steps, record):
    return sorted(steps, key=lambda step: record.entries[step.name].ended)


def within(limit, steps, record, build_seconds, part=0):
    """The steps that have waited longest, and that fit into `limit` seconds together with their builds.

    On a new machine all steps have waited equally long. So those that have never run are divided into parts that fit,
    and runs with consecutive numbers in `part` reach all of them without sharing a record.
    """
    never_run = [step for step in steps if record.entries[step.name].ended == NEVER]
    parts = []
    while fitting := first_that_fit(limit, never_run, record, build_seconds):
        parts.append(fitting)
        never_run = [step for step in never_run if step not in fitting]
    first = parts[part % len(parts)] if parts else []
    others = [step for step in longest_waiting_first(steps, record) if step not in first]
    return first_that_fit(limit, first + others, record, build_seconds)


def first_that_fit(limit, steps, record, build_seconds):
    chosen = []
    built = set()
    for step in steps:
        missing = set(builds.with_predecessors(step.needs)) - built
        seconds = expected_seconds(step, record) + sum(map(build_seconds, missing))
        if seconds <= limit:
            limit -= seconds
            built |= missing
            chosen.append(step)
    return chosen


def expected_seconds(step, record):
    """A step that failed may have ended early, so only the duration of a pass at the same scale counts."""
    entry = record.entries[step.name]
    return int(entry.seconds) if (entry.result, entry.scale) == ("PASS", record.scale) else 60 * step.minutes


def print_record(steps, record):
    for step in steps:
        entry = record.entries[step.name]
        minutes = expected_seconds(step, record) / 60
        age = NEVER if entry.commit == NEVER else commits.age(CHECKOUT, entry.commit)
        last_run = f"{entry.result:4}  {entry.ended:20}  {entry.commit:16}  {age:16}  seed {entry.seed:10}"
        print(f"{last_run}  {minutes:3.0f} min  {step.name}")


def print_what_is_left(steps, record, limit, commit):
    passed_at = [entry.commit for entry in record.entries.values() if entry.result == "PASS"]
    current = passed_at.count(commit)
    older = len(passed_at) - current
    print(f"\n== Of {len(steps)} steps, {current} have passed at {commit}, and {older} at other commits")
    if left := [step for step in steps if record.entries[step.name].result != "PASS"]:
        print("These have failed, were skipped, or have not run on this machine:")
        print_record(left, record)
    if limit and (large := [step.name for step in steps if not within(limit, [step], record, builds.expected_seconds)]):
        print("\nWith their builds, these steps take longer than the limit. Run them by name:", *large, sep="\n  ")


if __name__ == "__main__":
    main()
