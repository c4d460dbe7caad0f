"""The program `tributary-chaos` sends spans while it injects faults, and compares the answers with its oracle."""

import pytest

from testing.harness import processes, tools
from testing.harness.server import default_binary

pytestmark = pytest.mark.root("mounts file systems that lose and damage data")


@pytest.fixture(scope="module")
def chaos():
    return tools.workspace_program("TRIBUTARY_CHAOS_BIN", "tributary-chaos", "--release", "-p", "tributary-chaos")


@pytest.fixture
def with_injected_bugs():
    """An unoptimised binary in which an environment variable switches on one of several bugs."""
    arguments = "-p", "tributary-node"
    return tools.workspace_program("TRIBUTARY_INJECTED_BUGS_BIN", "tributary", *arguments, feature="injected-bugs")


@pytest.mark.parametrize("mode", ["kill", "power", "full", "eio", "step"])
def test_counts_are_exact_after_faults(tmp_path, chaos, mode, seed, scale):
    options = f"--bin={default_binary()}", f"--dir={tmp_path}", f"--seed={seed}", f"--rounds={5 * scale}"
    print(processes.run([chaos, "run", f"--mode={mode}", *options], timeout=None).stdout)


@pytest.mark.timeout(3600, func_only=True)
def test_each_injected_bug_is_found(tmp_path, chaos, with_injected_bugs, seed):
    options = f"--bin={with_injected_bugs}", f"--dir={tmp_path}", f"--seed={seed}"
    print(processes.run([chaos, "injected-bugs", *options], timeout=None).stdout)
