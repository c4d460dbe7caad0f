"""The options, markers and fixtures that all suites share."""

import os
import random
from pathlib import Path

import pytest

pytest.register_assert_rewrite("testing.harness")

from testing.harness import processes  # noqa: E402

SUITES = Path(__file__).parent / "suites"
LOG_LINES = 25


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, help="the seed of randomised tests; by default a new one, which they print")
    parser.addoption("--rounds", type=int, help="the number of rounds in tests that repeat a fault")
    parser.addoption("--scale", type=int, default=1, help="multiplies the rounds and durations of the long suites")


def pytest_itemcollected(item):
    item.add_marker(item.path.relative_to(SUITES).parts[0])
    if not item.get_closest_marker("timeout"):
        # Fixtures are not timed, because they may have to build or install a program.
        seconds = float(item.config.getini("timeout")) * item.config.getoption("--scale")
        item.add_marker(pytest.mark.timeout(seconds, func_only=True))


def pytest_runtest_setup(item):
    if (marker := item.get_closest_marker("root")) and os.geteuid() != 0:
        pytest.skip(f"needs root, because it {marker.args[0]}")
    if (marker := item.get_closest_marker("long")) and item.config.getoption("--scale") < 2:
        pytest.skip(f"takes about {marker.kwargs['minutes']} minutes, so it runs only with --scale 2 or more")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Adds the end of the log of each process that the test's file has started to the report of a failure."""
    report = yield
    if report.failed:
        for log in processes.logs:
            if log.exists():
                lines = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
                report.sections.append((str(log), "\n".join(line[:400] for line in lines)))
    return report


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
