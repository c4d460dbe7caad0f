"""The incidents that Tributary has reported, each as it was when it first appeared."""

import time
from dataclasses import dataclass

from testing.benchmarks.scenarios.incidents.recording import copy_of
from testing.harness.waiting import eventually

EXAMINATION_TIMEOUT_SECONDS = 1800


@dataclass(frozen=True)
class Finding:
    """An incident. The times are Unix seconds of the recording."""

    found_at: float
    since: float
    root: str
    copies: frozenset[str]
    text: str


def from_polls(polls):
    """A finding for each incident that has been ongoing, in the order of the polls' lists."""
    found = {}
    for poll in polls:
        for incident in poll["incidents"]:
            if incident["until"] is None:
                found.setdefault((incident["id"], reopenings(incident)), finding(incident, poll["at"]))
    return list(found.values())


def reopenings(incident):
    """A fault continues the incident of the one before it if both have the same root."""
    return sum("It has begun again." in revision["text"] for revision in incident["revisions"])


def from_history(server, shift_seconds):
    """Waits until the server has examined all that it has been sent, and returns its incidents by `foundAt`."""
    sent_ms = time.time() * 1000

    def examined():
        now = int(time.time())
        data = server.api("incidents", start=now - 24 * 3600, end=now)["data"]
        examination = data["examination"]
        assert (examination["checkedAt"] or 0) > sent_ms and not examination["pending"], examination
        return data

    incidents = eventually(examined, EXAMINATION_TIMEOUT_SECONDS, every=2)["incidents"]
    incidents.sort(key=lambda incident: incident["foundAt"])
    return [finding(incident, incident["foundAt"] / 1000, shift_seconds) for incident in incidents]


def finding(incident, found_at, shift_seconds=0):
    names = incident["root"], incident["service"], *incident["services"]
    copies = frozenset(copy_of(name) for name in names if name)
    since = incident["since"] / 1000
    return Finding(found_at - shift_seconds, since - shift_seconds, incident["root"], copies, incident["text"])
