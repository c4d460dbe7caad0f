"""The options, markers and fixtures that all suites share."""

import json
import os
import random
from pathlib import Path

import pytest

pytest.register_assert_rewrite("testing.harness")

from testing import builds, skips  # noqa: E402
from testing.harness import processes  # noqa: E402

SUITES = Path(__file__).parent / "suites"
LOG_LINES = 25
# The binary that a suite tests, where it is not "optimised". Long tests get that one instead of "debug".
BINARIES = {
    "e2e": "debug",
    "web": "debug",
    "panics": "injected-panics",
    "machines": None,
    "terraform": None,
    "helm": None,
    "fuzz": None,
    "ci": None,
}


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, help="the seed of randomised tests; by default a new one, which they print")
    parser.addoption("--rounds", type=int, help="the number of rounds in tests that repeat a fault")
    parser.addoption("--scale", type=int, default=1, help="multiplies the rounds and durations of the long suites")
    parser.addoption("--shards", type=int, default=64, help="the number of shards in the suite gray")
    parser.addoption("--describe", type=Path, help="writes the selected tests and their builds to this file, as JSON")


def pytest_itemcollected(item):
    item.add_marker(suite_of(item))
    if not item.get_closest_marker("timeout"):
        # Fixtures are not timed, because they may have to build or install a program.
        seconds = float(item.config.getini("timeout")) * item.config.getoption("--scale")
        item.add_marker(pytest.mark.timeout(seconds, func_only=True))


def pytest_collection_finish(session):
    """Builds all that the selected tests need, before the first one starts."""
    if path := session.config.getoption("--describe"):
        path.write_text(json.dumps([describe(item) for item in session.items]))
    if not session.config.getoption("--collect-only") and not session.testsfailed:
        builds.variables(need for item in session.items for need in needs_of(item))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    os.environ.update(builds.variables(needs_of(item)))
    if (marker := item.get_closest_marker("root")) and os.geteuid() != 0:
        pytest.skip(f"needs root, because it {marker.args[0]}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Fails a test whose skip is not allowed. The report of a failure gets the end of each process's log."""
    report = yield
    if report.skipped and not skips.is_allowed(item.nodeid):
        report.outcome = "failed"
        report.longrepr = skips.complaint(item.nodeid, call.excinfo and call.excinfo.value)
    if report.failed:
        for log in processes.logs:
            if log.exists():
                lines = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
                report.sections.append((str(log), "\n".join(line[:400] for line in lines)))
    return report


def suite_of(item):
    return item.path.relative_to(SUITES).parts[0]


def needs_of(item):
    """The names of a test's builds: those in its markers, and a binary unless they name one."""
    needs = [name for marker in item.iter_markers("needs") for name in marker.args]
    binary = BINARIES.get(suite_of(item), "optimised")
    if binary == "debug" and item.get_closest_marker("long"):
        binary = "optimised"
    return needs if not binary or "release" in needs else [binary, *needs]


def describe(item):
    long = item.get_closest_marker("long")
    return {
        "id": item.nodeid,
        "suite": suite_of(item),
        "needs": needs_of(item),
        "long_minutes": long and long.kwargs["minutes"],
        "is_file_long": bool(item.parent.get_closest_marker("long")),
    }


@pytest.fixture(scope="module", autouse=True)
def forget_logs():
    yield
    processes.logs.clear()


@pytest.fixture(scope="module")
def directory(request, tmp_path_factory):
    """A temporary folder that the tests of one file share."""
    return tmp_path_factory.mktemp(request.path.stem)


@pytest.fixture
def seed(request):
    chosen = request.config.getoption("--seed")
    chosen = random.getrandbits(32) if chosen is None else chosen
    print(f"To repeat this run, add --seed {chosen}")
    return chosen


@pytest.fixture(scope="session")
def scale(request):
    return request.config.getoption("--scale")


@pytest.fixture(scope="session")
def shards(request):
    return request.config.getoption("--shards")
