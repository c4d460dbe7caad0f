"""The commit that a run checks, and how old the commit of an earlier run is."""

from testing.harness import processes

CHANGES = "+changes"


def describe(checkout):
    """The short hash of HEAD, with a suffix if files differ from it."""
    commit = _git(checkout, "rev-parse", "--short=8", "HEAD").stdout.strip() or "unknown"
    return commit + (CHANGES if _git(checkout, "status", "--porcelain").stdout else "")


def age(checkout, described):
    """How a commit that `describe` has named lies to HEAD, such as "3 commits old"."""
    commit = described.removesuffix(CHANGES)
    if _git(checkout, "merge-base", "--is-ancestor", commit, "HEAD").returncode:
        return "not an ancestor"
    count = int(_git(checkout, "rev-list", "--count", f"{commit}..HEAD").stdout)
    return {0: "HEAD", 1: "1 commit old"}.get(count, f"{count} commits old")


def _git(checkout, *arguments):
    return processes.run(["git", *arguments], cwd=checkout, fails=None)
