"""Which tests may be skipped. A test that is skipped without an entry in the list has failed."""

import tomllib

from testing.harness import ROOT

LIST = ".ci/allowed-skips.toml"


def is_allowed(test):
    return test.startswith(tuple(tomllib.loads((ROOT / LIST).read_text())))


def complaint(test, reason):
    return f"{test} was skipped, and is not in {LIST}: {reason}"
