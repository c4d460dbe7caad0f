"""The program `tributary-chaos` sends spans while it injects faults, and compares the answers with its oracle."""

import os

import pytest

from testing.harness import processes
from testing.harness.server import default_binary

pytestmark = pytest.mark.needs("chaos")
needs_root = pytest.mark.root("mounts file systems that lose and damage data")


@pytest.fixture(scope="module")
def chaos():
    return os.environ["TRIBUTARY_CHAOS_BIN"]


def test_counts_are_exact_after_kills(tmp_path, chaos, seed, scale, pytestconfig):
    """Every fourth round is a comparison, and each of the others has a kill."""
    rounds = pytestconfig.getoption("--rounds") or 20 * scale
    options = f"--bin={default_binary()}", f"--dir={tmp_path}", f"--seed={seed}", f"--rounds={rounds}"
    print(processes.run([chaos, "run", "--mode=kill", "--check-every=4", *options], timeout=None).stdout)


@needs_root
@pytest.mark.parametrize("mode", ["power", "full", "eio", "step"])
def test_counts_are_exact_after_faults(tmp_path, chaos, mode, seed, scale):
    options = f"--bin={default_binary()}", f"--dir={tmp_path}", f"--seed={seed}", f"--rounds={5 * scale}"
    print(processes.run([chaos, "run", f"--mode={mode}", *options], timeout=None).stdout)


@pytest.mark.needs("injected-bugs")
@needs_root
@pytest.mark.timeout(3600, func_only=True)
def test_each_injected_bug_is_found(tmp_path, chaos, seed):
    options = f"--bin={os.environ['TRIBUTARY_INJECTED_BUGS_BIN']}", f"--dir={tmp_path}", f"--seed={seed}"
    print(processes.run([chaos, "injected-bugs", *options], timeout=None).stdout)
