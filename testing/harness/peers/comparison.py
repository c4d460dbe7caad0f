"""Compares the spans that exporters have recorded with the answers of nodes, for each group, window and bucket.

An acknowledged span must be counted exactly once. A span that is not acknowledged may be counted once or not at all.
Outside of outages every batch must be acknowledged.
"""

import operator

from testing.harness import oracle, otlp
from testing.harness.client import CALLS
from testing.harness.oracle import COUNT, FIRST_BUCKET, SUM_US, WINDOW_SECONDS

STATUS = {"STATUS_CODE_UNSET": 0, "STATUS_CODE_OK": 1, "STATUS_CODE_ERROR": 2}
# The share of all its batches that must be acknowledged, for an exporter that retries and for one that does not. The
# latter loses 20 batches in each second of an outage, and a test may consist mostly of outages.
SHARE_WITH_RETRIES = 0.75
SHARE_WITHOUT_RETRIES = 0.2


def assert_all_counted(exporters, edges, cores):
    """Ends the load, and checks the answers of each core."""
    exporters.finish()
    for exporter in exporters.all:
        assert_acknowledged(exporter, exporters.outages)
    # Windows become complete in order, so one more span at each edge shows when all earlier ones can be queried.
    for edge in edges:
        otlp.send(edge, otlp.spans(1, "probe", "last"))
    for core in cores:
        core.await_total(f'sum({CALLS}{{service_name="probe",span_name="last"}})', len(edges))
        for exporter in exporters.all:
            compare(core, exporter)


def assert_acknowledged(exporter, outages):
    failed = {number: batch for number, batch in enumerate(exporter.batches, 1) if not batch.is_acked}
    acked = len(exporter.batches) - len(failed)
    summary = f"{exporter.service}: {acked} of {len(exporter.batches)} batches were acknowledged"
    print(summary)
    unexplained = [number for number, batch in failed.items() if not batch.overlaps(outages)]
    assert not unexplained, f"{summary}, and these have failed outside of outages: {unexplained}"
    share = SHARE_WITH_RETRIES if exporter.retries else SHARE_WITHOUT_RETRIES
    assert acked >= max(1, share * len(exporter.batches)), summary


def compare(core, exporter):
    acked = [batch for batch in exporter.batches if batch.is_acked]
    least, most = tally(acked), tally(exporter.batches)
    windows = [window for _, window in most]
    stored, nothing = stored_deltas(core, exporter.service, min(windows), max(windows)), oracle.empty_delta()
    for key in most.keys() | stored.keys():
        low, found, high = (deltas.get(key, nothing) for deltas in (least, stored, most))
        is_between = all(a <= b <= c for a, b, c in zip(low, found, high))
        assert is_between, f"{exporter.service} has {found} for {key}; acknowledged: {low}, sent: {high}"
    if not exporter.retries:  # It gives each batch a span name of its own.
        for batch in exporter.batches:
            sent = tally([batch])
            assert {key: stored[key] for key in sent if key in stored} in ({}, sent), "only a part of a batch counts"


def tally(batches):
    """Returns {((name, status), window): delta}."""
    spans = (span for batch in batches for span in batch.spans)
    groups = oracle.tally(((name, status), int(end), int(duration)) for name, status, end, duration in spans)
    return {(group, window): delta for group, windows in groups.items() for window, delta in windows.items()}


def stored_deltas(core, service, first, last):
    """The same as `tally`, from the differences of the cumulative series between these windows."""
    stored = {}
    for family, place in (("calls_total", COUNT), ("latency_sum", SUM_US), ("latency_bucket", FIRST_BUCKET)):
        for digit in range(10):  # This keeps each answer small.
            expr = f'llm_traces_span_metrics_{family}{{service_name="{service}",span_name=~".*{digit}"}}'
            answer = core.query_range(expr, first * WINDOW_SECONDS, (last + 1) * WINDOW_SECONDS, WINDOW_SECONDS)
            for series, points in answer.items():
                labels, before = dict(series), 0
                group = labels["span_name"], STATUS[labels["status_code"]]
                index = place + (oracle.LES.index(float(labels["le"])) if "le" in labels else 0)
                for at, value in points:
                    value = round(value * 1000 if place == SUM_US else value)
                    if value != before:
                        key = group, int(at) // WINDOW_SECONDS - 1
                        stored.setdefault(key, oracle.empty_delta())[index] += value - before
                    before = value
    for delta in stored.values():
        delta[FIRST_BUCKET:] = map(operator.sub, delta[FIRST_BUCKET:], [0, *delta[FIRST_BUCKET:]])
    return stored
