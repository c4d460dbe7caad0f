"""Queries by service beside a VictoriaMetrics that reads recording rules, as an experienced user would set it up."""

import json
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.promql import milliseconds, p99
from testing.benchmarks.scenarios.company.queries import FAILED, STEPS, graph, rate
from testing.benchmarks.scenarios.company.victoria_metrics import BUCKET_SECONDS, PATIENCE_SECONDS, is_idle
from testing.harness.client import LATENCY, http_request
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.traffic import MINUTE
from testing.harness.waiting import eventually

CALLS, ERRORS, BUCKETS = "service:calls:rate5m", "service:errors:rate5m", "service_le:latency_bucket:rate5m"
# Each row has Tributary's query, that of VictoriaMetrics, and the hours of its graphs.
ROWS = {
    "request rate by service": (rate(), CALLS, STEPS),
    "error ratio by service": (f"{rate(selector=FAILED)} / {rate()}", f"{ERRORS} / {CALLS}", STEPS),
    "p99 by service": (p99(), f"histogram_quantile(0.99, {BUCKETS})", [1]),
}


def measure(run):
    peer, seconds = run.victoria_metrics, run.data_set.peer_seconds()
    record(peer, CALLS, rate(), run.end - seconds, run.end)
    record(peer, ERRORS, rate(selector=FAILED), run.end - seconds, run.end)
    record(peer, BUCKETS, f"sum by (le, service_name) (rate({LATENCY}[5m]))", run.end - BUCKET_SECONDS, run.end)
    eventually(lambda: is_idle(peer), PATIENCE_SECONDS)
    print_head("query, ms", "Tributary", "VictoriaMetrics with recording rules")
    for what, (ours, theirs, all_hours) in ROWS.items():
        for hours in all_hours:
            sides = (run.core, graph(what, ours, hours)), (peer, graph(what, theirs, hours))
            times = run.medians(*(partial(milliseconds, side, query.path(run.end)) for side, query in sides))
            print_row(sides[0][1].what, *times)


def record(peer, name, promql, start, end):
    """Adds the samples that a rule with an interval of one minute would have written, as far as they are missing."""
    start = max(peer.query(f"max(tlast_over_time({name}[{end - start}s]))", end).values(), default=start) + MINUTE
    if start > end:
        return
    lines = []
    for labels, points in peer.query_range(promql, start, end, MINUTE).items():
        times, values = [round(1000 * second) for second, _ in points], [value for _, value in points]
        lines.append(json.dumps({"metric": {"__name__": name, **dict(labels)}, "timestamps": times, "values": values}))
    reply = http_request(peer.port(API), "POST", "/api/v1/import", "\n".join(lines).encode(), timeout=PATIENCE_SECONDS)
    assert reply.status == 204, reply

    def is_stored():
        stores.flush(peer)
        return peer.query(f"count(last_over_time({name}[1s]))", end)

    eventually(is_stored, PATIENCE_SECONDS)
