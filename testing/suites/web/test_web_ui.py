"""Runs the scripts of node/web in a temporary copy, so that nothing is written into the checkout."""

import os
import shutil

import pytest

from testing.harness import ROOT, tools
from testing.harness.server import default_binary

SOURCES = ROOT / "node/web"


@pytest.fixture(scope="module")
def copy(directory):
    tools.require_toolchains("node")
    copy = shutil.copytree(SOURCES, directory / "web", ignore=shutil.ignore_patterns("node_modules"))
    tools.run(["npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"], cwd=copy)
    return copy


def test_types_and_formatting_are_right(copy):
    tools.run(["npm", "run", "check"], cwd=copy)


def test_committed_build_is_current(copy):
    tools.run(["npm", "run", "build"], cwd=copy)
    differences = tools.run(["diff", "-rq", copy / "dist", SOURCES / "dist"], fails=None)
    assert not differences.returncode, f"run 'make web' and commit node/web/dist:\n{differences.stdout}"


def test_browser_tests_pass(copy):
    if "CHROMIUM" not in os.environ:
        tools.require("chromium")
    tools.run(["npm", "test"], cwd=copy, env=os.environ | {"TRIBUTARY_BIN": default_binary()})
