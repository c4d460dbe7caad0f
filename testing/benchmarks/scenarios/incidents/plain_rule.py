"""The plain rule: the root is the service or database with the most added time for each trace.

A span's own time is that in which none of its children runs. The own time of a client span is charged to its callee.
"""

import collections
import urllib.parse
from dataclasses import dataclass

from opentelemetry.proto.trace.v1 import trace_pb2

from testing.benchmarks.scenarios.incidents.recording import attributes, copy_of, spans_of


@dataclass(frozen=True)
class Span:
    start: float
    seconds: float
    own_seconds: float
    charged_to: str
    is_root: bool
    has_failed: bool


class Period:
    """The spans of one copy that started in a period."""

    def __init__(self, spans, start, end):
        self.spans = [span for span in spans if start <= span.start < end]
        self.roots = [span for span in self.spans if span.is_root]
        self.traces = max(len(self.roots), 1)

    def own_seconds_per_trace(self):
        totals = collections.Counter()
        for span in self.spans:
            totals[span.charged_to] += span.own_seconds / self.traces
        return totals

    def mean_ms(self):
        return 1000 * sum(span.seconds for span in self.roots) / self.traces

    def failed_share(self):
        return sum(span.has_failed for span in self.roots) / self.traces


def most_added_time(before, during):
    added = during.own_seconds_per_trace()
    added.subtract(before.own_seconds_per_trace())
    return max(added, key=added.get, default=None)


def spans_by_copy(recording):
    names_by_host = recording.schedule().names_by_host
    recorded = [pair for request in recording.requests() for pair in spans_of(request)]
    children = collections.defaultdict(list)
    for _, span in recorded:
        children[span.trace_id, span.parent_span_id].append(span)
    spans = collections.defaultdict(list)
    for service, span in recorded:
        spans[copy_of(service)].append(
            Span(
                start=span.start_time_unix_nano / 1e9,
                seconds=(span.end_time_unix_nano - span.start_time_unix_nano) / 1e9,
                own_seconds=own_nanoseconds(span, children[span.trace_id, span.span_id]) / 1e9,
                charged_to=names_by_host[callee_host(span)] if span.kind == span.SPAN_KIND_CLIENT else service,
                is_root=not span.parent_span_id,
                has_failed=span.status.code == trace_pb2.Status.STATUS_CODE_ERROR,
            )
        )
    return spans


def own_nanoseconds(span, children):
    own, position, end = 0, span.start_time_unix_nano, span.end_time_unix_nano
    for child in sorted(children, key=lambda child: child.start_time_unix_nano):
        own += max(0, min(child.start_time_unix_nano, end) - position)
        position = max(position, child.end_time_unix_nano)
    return own + max(0, end - position)


def callee_host(span):
    values = attributes(span)
    return values.get("net.peer.name") or urllib.parse.urlsplit(values["http.url"]).hostname
