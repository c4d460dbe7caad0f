"""What the gate leaves out, and the comparison of cargo features."""

import json
import os
import re
from pathlib import Path

from testing.ci import features
from testing.ci.passes import Passes, digest
from testing.harness import ROOT, processes, write_file


def test_only_a_recorded_pass_with_the_same_inputs_counts(tmp_path):
    path = tmp_path / "passes.json"
    assert not Passes(path).has_passed("e2e", "first")
    Passes(path).record({"e2e": "first"}, passed=True)
    assert Passes(path).has_passed("e2e", "first") and not Passes(path).has_passed("e2e", "second")
    Passes(path).record({"e2e": "first"}, passed=False)
    assert not Passes(path).has_passed("e2e", "first")
    path.write_text('{"e2e": "fir')
    assert not Passes(path).has_passed("e2e", "first")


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
