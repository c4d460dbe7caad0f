"""Which results the gate reuses and how it says so, and the comparison of cargo features."""

import argparse
import json
import os
import re
from pathlib import Path

import pytest

from testing.ci import commits, features, run, rust
from testing.ci.gate import Gate
from testing.ci.passes import Passes, digest
from testing.harness import ROOT, processes, write_file


def test_only_a_recorded_pass_with_the_same_inputs_counts(tmp_path):
    path = tmp_path / "passes.json"

    def passed_at(inputs):
        return Passes(path, "later").passed_at("e2e", inputs)

    assert not passed_at("first")
    Passes(path, "earlier").record({"e2e": "first"}, passed=True)
    assert passed_at("first") == "earlier" and not passed_at("second")
    Passes(path, "earlier").record({"e2e": "first"}, passed=False)
    assert not passed_at("first")
    for without_commit in ('{"e2e": "fir', '{"e2e": "first"}'):
        path.write_text(without_commit)
        assert not passed_at("first")


@pytest.fixture
def gate_at(tmp_path, monkeypatch):
    """Starts a gate at a commit. All gates of a test share their record of passes."""
    monkeypatch.setattr(run, "file_hashes", dict)
    monkeypatch.setattr(processes, "end_all_on_interrupt", lambda: None)

    def start(commit, runs_all=False):
        monkeypatch.setattr(commits, "describe", lambda _: commit)
        return Gate(tmp_path / "passes.json", runs_all)

    return start


def summary_of(gate, capsys):
    """The lines at the end of a run, without durations and without the check of the tree."""
    with pytest.raises(SystemExit):
        gate.finish()
    *results, _, _, counts = capsys.readouterr().out.split("\n\n")[-1].splitlines()
    return [*(re.sub(r" +\d+ s +", " ", line) for line in results), counts]


def test_a_reused_step_names_the_commit_that_ran_it(gate_at, capsys):
    ran = []

    def summary_at(commit, **options):
        gate = gate_at(commit, **options)
        gate.step_unless_passed("sim", "inputs", lambda: ran.append(commit) or True)
        return summary_of(gate, capsys)

    passed = ["PASS sim", "2 passed, 0 reused, 0 failed, 0 skipped"]
    reused = ["REUSED sim: passed at c1 with the same inputs", "1 passed, 1 reused from c1, 0 failed, 0 skipped"]
    assert [summary_at("c1"), summary_at("c2"), summary_at("c3")] == [passed, reused, reused]
    assert summary_at("c4", runs_all=True) == passed
    assert ran == ["c1", "c4"]


def test_test_binaries_that_ran_are_listed_apart_from_the_reused_ones(gate_at, capsys):
    ran = []

    def summary_at(commit, passes=True, **inputs):
        gate = gate_at(commit)
        gate.binaries_unless_passed(inputs, lambda due: ran.append(list(due)) or passes)
        return summary_of(gate, capsys)

    summary_at("c1", edge="1", query="1", store="1")
    summary_at("c2", edge="1", query="2", store="1")
    assert summary_at("c3", passes=False, edge="1", query="2", store="3") == [
        "REUSED test (1 of 3 binaries): passed at c1 with the same inputs",
        "REUSED test (1 of 3 binaries): passed at c2 with the same inputs",
        "FAIL test (1 of 3 binaries)",
        "1 passed, 2 reused from c1 and c2, 1 failed, 0 skipped",
    ]
    assert summary_at("c4", edge="1", query="2", store="3")[2] == "PASS test (1 of 3 binaries)"
    assert ran == [["edge", "query", "store"], ["query"], ["store"], ["store"]]


@pytest.mark.parametrize(
    ("golden_folder", "flags", "verdict"),
    [
        (".", [], "PASS"),
        (None, [], "FAIL"),
        (None, ["--allow-missing-golden-data"], "SKIP"),
        ("mistyped", ["--allow-missing-golden-data"], "FAIL"),
    ],
)
def test_missing_golden_data_fails_unless_it_is_allowed(gate_at, tmp_path, monkeypatch, golden_folder, flags, verdict):
    monkeypatch.setattr(rust, "CONFORMANCE", tmp_path)
    monkeypatch.setenv("PROMQLTEST_DIR", str(tmp_path))
    monkeypatch.setenv("PROMQL_GOLDEN_DIR", str(tmp_path / golden_folder) if golden_folder else "")
    parser = argparse.ArgumentParser()
    rust.add_arguments(parser)
    gate = gate_at("c1")
    rust.check_conformance_data(gate, parser.parse_args(flags))
    assert [result.verdict for result in gate.results] == ["PASS", verdict]


def test_inputs_change_with_a_selected_file_or_a_rebuilt_program(tmp_path):
    program = write_file(tmp_path, "program", "code")

    def inputs(**changes):
        return digest({"terraform/a/main.tf": "1", "README.md": "1"} | changes, ["terraform/*"], programs=[program])

    before = inputs()
    assert inputs(**{"README.md": "2"}) == before
    assert inputs(**{"terraform/a/main.tf": "2"}) != before != inputs(**{"terraform/new.tf": "1"})
    os.utime(program, ns=(0, 1))
    assert inputs() != before


def test_a_feature_that_only_tests_have_is_reported():
    release = {("serde_json", "v1"): {"std"}, ("tributary-edge", "v0"): set()}
    tested = {("serde_json", "v1"): {"std", "float_roundtrip"}, ("tributary-edge", "v0"): {"testing"}}
    allowed = {"workspace": ["testing"]}
    assert list(features.differences(release, tested, allowed)) == [("serde_json", "float_roundtrip")]


def test_no_test_is_in_a_crate_that_cargo_is_told_not_to_test():
    metadata = processes.run(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT).stdout
    for package in json.loads(metadata)["packages"]:
        if not any(target["test"] for target in package["targets"] if target["kind"] in (["lib"], ["bin"])):
            for source in Path(package["manifest_path"]).parent.glob("src/**/*.rs"):
                assert not re.search(r"#\[(tokio::)?test", source.read_text()), source
