"""The commit that a run checks, and how old the commit of an earlier run is."""

from testing.harness import processes

CHANGES = "+changes"


def describe(checkout):
    """The short hash of HEAD, with a suffix if files differ from it."""
    commit = _git(checkout, "rev-parse", "--short=8", "HEAD").stdout.strip() or "unknown"
    return commit + (CHANGES if _git(checkout, "status", "--porcelain").stdout else "")


def _git(checkout, *arguments):
    return processes.run(["git", *arguments], cwd=checkout, fails=None)
