"""Spans and samples of every kind, and the results that they must give.

The same data is sent once for each *stage*, such as the head or the rollups by the hour. The stage is the name of its
service and its job, so that a failed query says which format is not read.
"""

import json
import random

from testing.harness import otlp, remote_write
from testing.harness.client import CALLS, LATENCY, NATIVE_LATENCY
from testing.harness.ports import OTLP_HTTP

PREFIX = CALLS.removesuffix("calls_total")
SERVER, CLIENT = map(otlp.KINDS.index, ("SERVER", "CLIENT"))
DELTA, CUMULATIVE = 1, 2
# A stage has data in each of so many seconds, which is enough for a run to keep sums beside its windows.
STEPS = 40
SPANS = 5 * STEPS
PRICE = {"model": "small", "input": 2}


def send(edge, stage, end):
    """Sends the data of the seconds before `end`, and returns the body of the request with the spans."""
    seconds = range(end - STEPS, end)
    spans = [span for second in seconds for span in _spans(second)]
    served = [span for span in spans if "parentSpanId" in span]
    own = [span for span in spans if "parentSpanId" not in span]
    blocks = [
        {"resource": _resource(service), "scopeSpans": [{"spans": spans}]}
        for service, spans in ((stage, own), (f"{stage}-callee", served))
    ]
    body = post(edge, "traces", {"resourceSpans": blocks})
    block = {"resource": _resource(stage), "scopeMetrics": [{"metrics": _metrics(seconds)}]}
    post(edge, "metrics", {"resourceMetrics": [block]})
    assert remote_write.post(edge, _samples(stage, seconds), OTLP_HTTP).status == 204
    return body


def post(edge, signal, body):
    reply = otlp.post(edge, json.dumps(body).encode(), path=f"/v1/{signal}")
    assert reply.status == 200 and otlp.partial_success(reply) == (0, ""), reply
    return body


def write_as_replica(core, pair, replica, second):
    """Returns the status of a write from one replica of an HA pair."""
    labels = {"__name__": "paired", "cluster": pair, "__replica__": replica}
    return remote_write.post(core, remote_write.series(labels, [(1000 * second, 1)])).status


def totals(stage):
    """Queries over the stage's hour, each with the sum of its values. A histogram adds its count."""
    service = f'{{service_name="{stage}"}}'
    job = f'{{job="{stage}"}}'
    per_step = {
        f"increase({CALLS}{service}[1h])": 5,
        f"sum by (status_code) (increase({CALLS}{service}[1h]))": 5,  # This one reads the aggregates.
        f"increase({PREFIX}latency_sum{service}[1h])": 2 * 3 + 700 + 20 + 90,
        f'increase({LATENCY}{{service_name="{stage}", le="50"}}[1h])': 3,
        f"sum(increase({NATIVE_LATENCY}{service}[1h]))": 5,
        f"increase({PREFIX}seen_spans_total{service}[1h])": 4,
        f"increase({PREFIX}instance_calls_total{service}[1h])": 5,
        f"increase({PREFIX}dependency_calls_total{service}[1h])": 2,
        f'increase({PREFIX}inbound_calls_total{{service_name="{stage}-callee"}}[1h])': 1,
        f"increase({PREFIX}input_tokens_total{service}[1h])": 11,
        f"increase({PREFIX}model_calls_total{service}[1h])": 1,
        f"increase({PREFIX}model_cost_dollars_total{service}[1h])": 11 * PRICE["input"] / 10**6,
        f"increase(traces_span_metrics_calls_total{job}[1h])": 5,
        f"increase({PREFIX}items_total{service}[1h])": 7,
        f"increase(orders_total{job}[1h])": 3,
        f"increase(basket_count{job}[1h])": 3,
        f"increase(payload{job}[1h])": 6,
        f"sum_over_time(visits_total{job}[1h])": (STEPS - 1) / 2,
        f"temperature{job}[1h]": (STEPS - 1) / 2 * 0.25,
        f"ratio{job}[1h]": (STEPS - 1) / 2 / 7,
        f"sum_over_time(sizes{job}[1h])": 3 + (STEPS - 1) / 2,
    }
    return {query: STEPS * value for query, value in per_step.items()}


def trace_id(second):
    return f"{second:032x}"


def _spans(second):
    def span(name, kind, milliseconds, attributes, **fields):
        ids = {"traceId": trace_id(second), "spanId": random.randbytes(8).hex()}
        times = {"startTimeUnixNano": second * 10**9 - milliseconds * 10**6, "endTimeUnixNano": second * 10**9}
        return {"name": name, "kind": kind, "attributes": _attributes(attributes)} | ids | times | fields

    model = {"gen_ai.operation.name": "chat", "gen_ai.request.model": "small", "gen_ai.usage.input_tokens": 11}
    call = span("GET", CLIENT, 20, {"http.url": "http://proxy:81/"})
    return [
        span("GET /cart", SERVER, 3, {}, traceState="ot=th:8"),  # It is sampled, and counts twice.
        span("POST /pay", SERVER, 700, {"error.type": "timeout", "items": 7}, status={"code": 2}),
        span("chat small", CLIENT, 90, model),
        call,
        span("GET /stock", SERVER, 10, {}, parentSpanId=call["spanId"]),
    ]


def _metrics(seconds):
    def points(temporality, point):
        times = [{"startTimeUnixNano": (second - 1) * 10**9, "timeUnixNano": second * 10**9} for second in seconds]
        return {"aggregationTemporality": temporality, "dataPoints": [at | point(n) for n, at in enumerate(times)]}

    explicit = {"count": 3, "sum": 25.5, "explicitBounds": [10], "bucketCounts": [2, 1]}
    exponential = {"count": 6, "sum": 20, "scale": 1, "zeroCount": 1, "positive": {"offset": 3, "bucketCounts": [2, 3]}}
    monotonic = {"isMonotonic": True}
    return [
        {"name": "orders", "description": "Paid orders.", "sum": monotonic | points(DELTA, lambda _: {"asInt": 3})},
        {"name": "visits", "sum": monotonic | points(CUMULATIVE, lambda step: {"asInt": step})},
        {"name": "basket", "histogram": points(DELTA, lambda _: explicit)},
        {"name": "payload", "exponentialHistogram": points(DELTA, lambda _: exponential)},
    ]


def _samples(stage, seconds):
    def series(name, value, last=(), exemplars=()):
        samples = [(1000 * second, value(step)) for step, second in enumerate(seconds)]
        return remote_write.series({"__name__": name, "job": stage}, [*samples, *last], exemplars)

    exemplar = 1000 * seconds[0], 1.5, {"trace_id": trace_id(seconds[0])}
    return (
        series("temperature", lambda step: step * 0.25, exemplars=[exemplar])
        + series("ratio", lambda step: step / 7, last=[(1000 * seconds.stop, remote_write.STALE)])
        + series("sizes", lambda step: remote_write.Histogram([1, 2, step], 4.5 + 3 * step))
    )


def _resource(service):
    return {"attributes": _attributes({"service.name": service, "service.version": "1", "service.instance.id": "pod"})}


def _attributes(pairs):
    return [
        {"key": key, "value": {"intValue" if isinstance(value, int) else "stringValue": value}}
        for key, value in pairs.items()
    ]
