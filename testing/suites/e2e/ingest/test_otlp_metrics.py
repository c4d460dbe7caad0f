"""OTLP metrics from the port to the query API. The suite `clients` compares them with Prometheus."""

import json
import random
import time

import pytest

from testing.harness import answers, otlp, ports
from testing.harness.client import CALLS, by_label


def request(temporality, name, age_s=0):
    end_ns = time.time_ns() - age_s * 10**9
    point = {"startTimeUnixNano": end_ns - 10**10, "timeUnixNano": end_ns, "count": 3, "sum": 0.1}
    point |= {"explicitBounds": [0.5], "bucketCounts": [1, 2]}
    histogram = {"aggregationTemporality": temporality, "dataPoints": [point]}
    metric = {"name": name, "unit": "s", "description": "Waits.", "histogram": histogram}
    return json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})


def exponential_request(temporality, name, scale):
    end_ns = time.time_ns()
    point = {"startTimeUnixNano": end_ns - 10**10, "timeUnixNano": end_ns, "count": 3, "sum": 7.5, "scale": scale}
    point["positive"] = {"offset": 0, "bucketCounts": [1, 2]}
    metric = {"name": name, "exponentialHistogram": {"aggregationTemporality": temporality, "dataPoints": [point]}}
    return json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})


def send(server, body):
    reply = otlp.post(server, body, path="/v1/metrics")
    assert (reply.status, otlp.partial_success(reply)) == (200, (0, ""))


def test_a_cumulative_histogram_is_one_sample_and_has_metadata(server):
    send(server, request(2, "lock.wait"))
    server.await_total("lock_wait_seconds_count", 3)
    server.await_total("count_over_time(lock_wait_seconds_count[5m])", 1)
    server.await_total('__metadata__{metric="lock_wait_seconds"}', 1)
    metadata = server.api("metadata", metric="lock_wait_seconds")["data"]
    assert metadata == {"lock_wait_seconds": [{"type": "histogram", "help": "Waits.", "unit": "seconds"}]}


def test_doubles_in_json_keep_their_last_digit(server):
    draw = random.Random(1)
    values = {str(index): draw.random() * 10 ** draw.randint(-20, 20) for index in range(1000)}
    points = []
    for index, value in values.items():
        attribute = {"key": "index", "value": {"stringValue": index}}
        points.append({"timeUnixNano": time.time_ns(), "asDouble": value, "attributes": [attribute]})
    metric = {"name": "drawn", "gauge": {"dataPoints": points}}
    send(server, json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}))
    server.await_total("count(drawn)", len(values))
    assert by_label(server.query("drawn"), "index") == values


@pytest.mark.parametrize("temporality, name", [(1, "delta_size"), (2, "cumulative_size")])
def test_an_exponential_histogram_becomes_a_native_one_unless_it_is_invalid(server, temporality, name):
    reply = otlp.post(server, exponential_request(temporality, name, scale=-5), path="/v1/metrics")
    rejected, reason = otlp.partial_success(reply)
    assert rejected == 1 and "schema" in reason
    send(server, exponential_request(temporality, name, scale=0))
    server.await_total(f"histogram_count({name})", 3)
    assert list(answers.instant(server, name).values()) == [{"count": 3, "sum": 7.5, "(1, 2]": 1, "(2, 4]": 2}]


def test_deltas_count_once_through_a_crash_repair_history_and_can_be_deleted(server):
    bodies = [request(1, "job.wait", age_s) for age_s in (0, 0, 600)]
    for restart in (server.kill, server.stop):
        for body in bodies:
            send(server, body)
        restart()
        server.start()
    server.await_total("sum(job_wait_seconds_sum)", 0.3)
    assert by_label(server.await_total("job_wait_seconds_bucket", 12), "le") == {"0.5": 3, "+Inf": 9}
    server.await_total('{__name__=~"job_wait.*", le="+Inf"}', 3, time.time() - 300)
    server.await_total(f'sum({{__name__=~"{CALLS}|job_wait_seconds_count"}})', 9)
    assert "job_wait_seconds_count" in server.api("label/__name__/values")["data"]

    path = "/api/v1/admin/tsdb/delete_series?match[]=job_wait_seconds_bucket"
    assert server.request(ports.API, "POST", path).status == 204
    server.await_total('count({__name__=~"job_wait.*"})', 2)
