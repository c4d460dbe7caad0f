"""Collects the violations of all requirements, from any thread."""

import collections
import contextlib
import time
import traceback
from dataclasses import dataclass, field

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.company.data_set import announce
from testing.benchmarks.verdicts import Verdicts

MAX_EXAMPLES = 10
MAX_MESSAGE_CHARACTERS = 600


@dataclass
class Result:
    measured: str = ""
    checks: int = 0
    violations: list = field(default_factory=list)


class Report:
    def __init__(self, directory):
        self.log = directory / "violations.log"
        self.results = collections.defaultdict(Result)
        self.tables = collections.defaultdict(list)  # The rows, by the names of their columns.

    @contextlib.contextmanager
    def check(self, requirement, subject=""):
        """Yields the requirement's `Result`. An exception ends only the block, and is recorded as a violation."""
        result = self.results[requirement]
        result.checks += 1
        try:
            yield result
        except Exception as error:
            cause = str(error) if isinstance(error, AssertionError) else repr(error)
            message = " ".join(f"{subject}: {cause}".removeprefix(":").split())[:MAX_MESSAGE_CHARACTERS]
            result.violations.append(message)
            announce(f"Violation of '{requirement}': {message}")
            with self.log.open("a") as log:
                log.write(f"--- {requirement}: {subject}\n{traceback.format_exc()}\n")

    def print(self):
        """Returns whether all requirements hold."""
        for columns, rows in self.tables.items():
            print_head(*columns)
            for row in rows:
                print_row(*row)
        verdicts = Verdicts()
        for requirement, result in self.results.items():
            measured = f"{len(result.violations)} of {result.checks} checks fail; {result.measured}".removesuffix("; ")
            verdicts.add(requirement, measured, "none fails", not result.violations)
            if result.violations:
                print(f"\nViolations of '{requirement}', all of which are in {self.log.name}:\n")
                print("\n".join(f"- {message}" for message in result.violations[:MAX_EXAMPLES]))
        return verdicts.print()


def assert_points(found, expected):
    """Compares the points of a series, as pairs of a time and a value, with {time: value}."""
    values = dict(found)
    assert expected, "there is nothing to compare"
    assert len(values) == len(found), "a timestamp occurs twice"
    wrong = sorted(at for at in values.keys() | expected.keys() if values.get(at) != expected.get(at))
    details = (f"{time_of_day(at)} has {values.get(at)} in place of {expected.get(at)}" for at in wrong)
    assert not wrong, f"{len(wrong)} of {len(expected)} points differ: {', '.join(details)}"


def points_of(answer):
    """The points of a result with at most one series."""
    return [point for points in answer.values() for point in points]


def time_of_day(second):
    return time.strftime("%H:%M:%S", time.gmtime(second))
