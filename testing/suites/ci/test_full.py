"""Which steps `.ci/full` has, and which of them it chooses."""

import argparse
import shutil
import sys

import pytest

from testing.ci import commits, full
from testing.ci.record import Entry, Record
from testing.harness import ROOT, processes, write_file

MINUTE = 60


def step(name, minutes, *needs):
    return full.Step(name, needs, minutes, None)


def passed(day, minutes):
    return Entry("PASS", f"2026-12-{day:02}T00:00:00Z", "abc", "1", "2", str(minutes * MINUTE))


def chosen(minutes, steps, record, build_minutes=0, part=0):
    return [step.name for step in full.within(minutes * MINUTE, steps, record, lambda _: build_minutes * MINUTE, part)]


@pytest.fixture
def record(tmp_path):
    return Record(tmp_path / "record.tsv", "abc", scale=2)


def test_steps_that_never_ran_come_first_and_then_the_oldest(record):
    record.put("a", passed(20, 10))
    record.put("b", passed(10, 10))
    assert chosen(25, [step(name, 10) for name in "abc"], record) == ["c", "b"]


def test_limited_runs_reach_every_step_in_turn(tmp_path):
    steps = [step("a", 20), step("b", 20), step("c", 20)]
    ran = []
    for day in range(1, 5):
        record = Record(tmp_path / "record.tsv", "abc", scale=2)
        [name] = chosen(30, steps, record)
        record.put(name, passed(day, 20))
        ran.append(name)
    assert ran == ["a", "b", "c", "a"]


def test_machines_without_a_record_reach_every_step_with_consecutive_parts(record):
    steps = [step("a", 10, "sim"), step("b", 20, "tests"), step("c", 10, "sim")]
    runs = [chosen(30, steps, record, build_minutes=8, part=day) for day in range(20_000, 20_003)]
    assert runs == [["a", "c"], ["b"], ["a", "c"]]


def test_a_second_run_on_a_machine_goes_on_with_other_steps(record):
    steps = [step(name, 20) for name in "abc"]
    assert chosen(30, steps, record, part=1) == ["b"]
    record.put("b", passed(1, 20))
    assert chosen(30, steps, record, part=1) == ["c"]


def test_the_age_of_a_result_is_counted_in_commits(tmp_path):
    def git(*arguments):
        processes.run(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments], cwd=tmp_path)

    def commit(message):
        git("commit", "--allow-empty", "--no-gpg-sign", "-m", message)
        return commits.describe(tmp_path)

    git("init")
    first, second, third, dropped = map(commit, ["first", "second", "third", "dropped"])
    git("reset", "HEAD~")
    write_file(tmp_path, "new.rs", "")
    changed = commits.describe(tmp_path)
    assert changed == f"{third}+changes"
    ages = [commits.age(tmp_path, described) for described in (first, second, changed, dropped, "unknown")]
    assert ages == ["2 commits old", "1 commit old", "HEAD", "not an ancestor", "not an ancestor"]


def test_a_build_counts_once_and_a_step_that_is_too_long_holds_up_no_other(record):
    steps = [step("a", 1, "fuzz", "tests"), step("b", 5, "sim"), step("c", 5, "sim")]
    assert chosen(30, steps, record, build_minutes=16) == ["b", "c"]


def test_an_early_failure_does_not_make_a_step_look_short(record):
    record.put("a", passed(1, 1)._replace(result="FAIL"))
    assert chosen(5, [step("a", 10)], record) == []


def test_a_run_at_a_larger_scale_does_not_make_a_step_look_long(record):
    record.put("a", passed(1, 100)._replace(scale="10"))
    assert chosen(30, [step("a", 20)], record) == ["a"]


def test_each_step_has_its_own_name_and_one_binary():
    options = argparse.Namespace(seed=1, scale=2)
    steps = [*full.rust_steps(options), *full.suite_steps(options)]
    names = [step.name for step in steps]
    assert len(set(names)) == len(names) and {"e2e", "long/e2e/replicas", "clients/kafka"} <= set(names)
    assert all(len({"debug", "optimised", "release"} & set(step.needs)) <= 1 for step in steps)


def test_a_skip_fails_unless_it_is_listed(tmp_path):
    """Runs pytest on a copy of this package that has two more tests."""
    ignored = shutil.ignore_patterns("suites", "*bench*", "chaos", "fuzz")
    shutil.copytree(ROOT / "testing", tmp_path / "testing", ignore=ignored)
    write_file(tmp_path, ".ci/allowed-skips.toml", '"suites/ci/test_skips.py::test_listed" = "a reason"')
    tests = "".join(f"def test_{name}():\n    pytest.skip('no program')\n" for name in ("listed", "other"))
    write_file(tmp_path, "testing/suites/ci/test_skips.py", f"import pytest\n{tests}")
    output = processes.run([sys.executable, "-m", "pytest", "testing"], fails=True, cwd=tmp_path).stdout
    assert "1 failed, 1 skipped" in output and "test_other was skipped" in output
