"""Compares the spans that the senders recorded with the answers of the query API, by group and window.

    acked            has to be there, once
    not acked        may be there, as a whole, or not; a client that sends again has none of these at the end
"""
from dataclasses import dataclass, field

from oracle import COUNT, FIRST_BUCKET, LES, SUM_US, WINDOW_SECONDS, empty_delta, tally, window_of

STATUS = {"STATUS_CODE_UNSET": 0, "STATUS_CODE_OK": 1, "STATUS_CODE_ERROR": 2}
METRIC = "llm_traces_span_metrics_"


@dataclass
class Batch:
    """A request's worth of spans: [name, status, end_ns, duration_ns] each."""

    spans: list
    acked: bool | None = None  # until the exporter said


@dataclass
class Judgement:
    sent: int = 0
    acked: int = 0
    stored: int = 0
    given_up: int = 0  # batches
    stored_though_given_up: int = 0
    wrong: list = field(default_factory=list)


def tally_of(batches):
    """{(name, status): {window: delta}}"""
    spans = (span for batch in batches for span in batch.spans)
    return tally(((name, status), int(end_ns), int(duration_ns)) for name, status, end_ns, duration_ns in spans)


def judge(server, service, batches, names_tell_batches):
    found = Judgement(
        sent=sum(len(batch.spans) for batch in batches),
        acked=sum(len(batch.spans) for batch in batches if batch.acked),
    )
    given_up = [batch for batch in batches if not batch.acked]
    found.given_up = len(given_up)
    ends = [window_of(int(span[2])) for batch in batches for span in batch.spans]
    stored = ask(server, service, min(ends), max(ends), found.wrong)
    found.stored = sum(delta[COUNT] for windows in stored.values() for delta in windows.values())

    expected = [batch for batch in batches if batch.acked]
    if names_tell_batches:
        for batch in given_up:
            if whole(batch, stored, found.wrong):
                found.stored_though_given_up += 1
                expected.append(batch)
        compare(tally_of(expected), tally_of(expected), stored, found.wrong)
    else:
        compare(tally_of(expected), tally_of(batches), stored, found.wrong)
    if not found.acked <= found.stored <= found.sent:
        found.wrong.append(f"acked {found.acked}, stored {found.stored}, sent {found.sent}")
    return found


def whole(batch, stored, wrong):
    """Whether the batch is there. A part of it would be wrong."""
    there = {group: stored[group] for group in tally_of([batch]) if group in stored}
    if there and there != tally_of([batch]):
        wrong.append(f"a part of {batch.spans[0][0]}: {there} of {dict(tally_of([batch]))}")
    return bool(there)


def compare(least, most, stored, wrong):
    """Every value of every delta lies between the two, which are the same where all was acked."""
    nothing = empty_delta()
    for group in {*most, *stored}:
        for window in {*most.get(group, {}), *stored.get(group, {})}:
            low, high, have = (of.get(group, {}).get(window, nothing) for of in (least, most, stored))
            if any(not a <= b <= c for a, b, c in zip(low, have, high)):
                wrong.append(f"{group} in window {window}: {have}, not {low if low == high else (low, high)}")


def ask(server, service, first, last, wrong):
    """{(name, status): {window: delta}} as the edge has it, of differences of its cumulative series."""
    stored = tally()
    for family, place in (("calls_total", COUNT), ("latency_sum", SUM_US), ("latency_bucket", FIRST_BUCKET)):
        for digit in range(10):  # answers of a size that is easy to read
            expr = f'{METRIC}{family}{{service_name="{service}",span_name=~".*{digit}"}}'
            answer = server.query_range(expr, first * WINDOW_SECONDS, (last + 1) * WINDOW_SECONDS, WINDOW_SECONDS)
            for series, points in answer.items():
                add(stored, dict(series), points, place, wrong)
    for windows in stored.values():
        for window in list(windows):
            delta = windows[window]
            delta[FIRST_BUCKET:] = differences(delta[FIRST_BUCKET:])
            if not any(delta):
                del windows[window]
            elif delta[COUNT] != sum(delta[FIRST_BUCKET:]):
                wrong.append(f"a count of {delta[COUNT]} with buckets {delta[FIRST_BUCKET:]}")
    return {group: dict(windows) for group, windows in stored.items() if windows}


def add(stored, labels, points, place, wrong):
    group = labels["span_name"], STATUS[labels["status_code"]]
    if place == FIRST_BUCKET:
        place += LES.index(float(labels["le"]))
    before = 0
    for at, value in points:
        value = round(value * 1000) if place == SUM_US else int(value)
        if value < before:
            wrong.append(f"{labels} falls from {before} to {value} at {at}")
        stored[group][int(at) // WINDOW_SECONDS - 1][place] += value - before
        before = value


def differences(cumulative):
    return [high - low for low, high in zip([0, *cumulative], cumulative)]
