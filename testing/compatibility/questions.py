"""Requests to a core, their recorded answers, and the comparison with the answers of a later build."""

import math
from dataclasses import dataclass

from testing.harness.ports import API

# These fields hold labels. A further label makes another series, so it is not accepted as a new field.
LABELS = "metric", "labels", "seriesLabels"


@dataclass
class Question:
    ctl: list | None = None
    """The arguments of a `ctl` command. Without them, the question is a GET request for `path`, with `key`."""
    path: str | None = None
    key: str | None = None
    may_grow: bool = False
    """Whether the lists in the answer may get further elements."""
    answer: object = None

    def ask(self, installation):
        if self.ctl:
            return installation.core.ctl(*self.ctl)
        reply = installation.client(self.key).request(API, "GET", self.path)
        return reply.json()["data"] if reply.status == 200 else reply.status

    def check(self, installation):
        found = self.ask(installation)
        assert matches(self.answer, found, self.may_grow), (
            f"{self.ctl or self.path} has another answer\nrecorded: {self.answer}\nfound:    {found}"
        )


def matches(recorded, found, may_grow=False):
    """Whether `found` has all that was recorded. Objects may have further fields, and lists another order."""
    if isinstance(recorded, dict):
        return isinstance(found, dict) and all(
            name in found and (value == found[name] if name in LABELS else matches(value, found[name], may_grow))
            for name, value in recorded.items()
        )
    if isinstance(recorded, list):
        return isinstance(found, list) and _has_elements(recorded, found, may_grow)
    return recorded == found or _is_same_float(recorded, found)


def _has_elements(recorded, found, may_grow):
    left = list(found)
    for element in recorded:
        index = next((index for index, other in enumerate(left) if matches(element, other, may_grow)), None)
        if index is None:
            return False
        del left[index]
    return may_grow or not left


def _is_same_float(recorded, found):
    """The last digits of a quantile or of a bucket's bound depend on the machine's mathematical library."""
    try:
        return "." in recorded and "." in found and math.isclose(float(recorded), float(found), rel_tol=1e-12)
    except TypeError, ValueError:
        return False


def only(answer, fields):
    """The answer with only these fields, at any depth. Without any, it is the whole answer."""
    if isinstance(answer, dict) and fields:
        return {name: only(value, fields) for name, value in answer.items() if name in fields}
    return [only(element, fields) for element in answer] if isinstance(answer, list) else answer
