"""Spans with known values give the expected increases, quantiles, ratios and exemplars."""

import gzip
import random
import time

import grpc
import pytest

from testing.harness import oracle, otlp, processes, tools
from testing.harness.client import CALLS, LATENCY, by_label, total
from testing.harness.ports import API
from testing.harness.waiting import eventually

TEN = f'{CALLS}{{service_name="ten"}}'


@pytest.fixture(scope="module")
def ten_spans(server):
    """Ten spans of a new label set in one request. The value is a whole second at which they are counted."""
    otlp.send(server, otlp.spans(10, "ten", "at-once"))
    at = int(time.time()) + 2
    server.await_total(TEN, 10, at)
    return at


@pytest.fixture(scope="module")
def durations_us(server):
    draw, end_ns = random.Random(11), time.time_ns()
    micros = [min(20_000_000, int(draw.lognormvariate(0, 1.3) * 120_000)) for _ in range(1000)]
    otlp.send(server, [otlp.Span("known", "durations", end_ns, us * 1000) for us in micros], otlp.PROTOBUF)
    server.await_total(f'{CALLS}{{service_name="known"}}', 1000)
    return micros


def promtool_query(server, kind, *arguments, **options):
    url = f"http://localhost:{server.port(API)}"
    done = processes.run([tools.promtool(), "query", kind, url, *arguments], **options)
    return done.stdout + done.stderr


def test_increase_includes_the_first_spans_of_a_series(server, ten_spans):
    server.await_total(f"increase({TEN}[30m])", 10)


def test_all_encodings_add_up_in_one_series(server):
    def batch():
        return otlp.spans(10, "encodings", "same")

    for encode, content_type in ((otlp.as_json, otlp.JSON), (otlp.as_protobuf, otlp.PROTOBUF)):
        for compress, headers in ((bytes, {}), (gzip.compress, {"Content-Encoding": "gzip"})):
            reply = otlp.post(server, compress(encode(batch())), content_type, **headers)
            assert reply.status == 200 and reply.headers["content-type"].split(";")[0] == content_type
    for compression in (None, grpc.Compression.Gzip):
        code, response = otlp.grpc_call(server, otlp.GRPC_TRACES, otlp.as_protobuf(batch()), compression=compression)
        assert code == "OK" and otlp.partial_success_bytes(response) == (0, "")
    assert len(server.await_total(f'{CALLS}{{service_name="encodings"}}', 60)) == 1


def test_p95_lies_in_the_bucket_of_the_true_value(server, durations_us):
    true_ms = sorted(durations_us)[949] / 1000
    low = max(bound for bound in oracle.BOUNDS_MS if bound < true_ms)
    high = min(bound for bound in oracle.BOUNDS_MS if bound >= true_ms)
    expr = f'histogram_quantile(0.95, sum by (le) (rate({LATENCY}{{service_name="known"}}[30m])))'
    assert low < total(server.query(expr)) <= high


def test_buckets_sum_and_count_equal_those_of_the_oracle(server, durations_us):
    [delta] = oracle.tally(("known", 0, us * 1000) for us in durations_us)["known"].values()
    buckets, count, sum_ms = (
        server.query(LATENCY.replace("_bucket", suffix) + '{service_name="known"}')
        for suffix in ("_bucket", "_count", "_sum")
    )
    found = {float(le): value for le, value in by_label(buckets, "le").items()}
    assert found == oracle.cumulative(delta[oracle.FIRST_BUCKET :])
    assert (total(count), round(total(sum_ms) * 1000)) == (1000, delta[oracle.SUM_US])


def test_error_ratio_exists_only_for_the_service_with_errors(server, ten_spans):
    end_ns = time.time_ns()
    otlp.send(
        server, otlp.spans(30, "ratio", "pay", end_ns, status=1) + otlp.spans(10, "ratio", "pay", end_ns, status=2)
    )
    server.await_total(f'{CALLS}{{service_name="ratio"}}', 40)
    errors = f'sum by (service_name) (rate({CALLS}{{status_code="STATUS_CODE_ERROR"}}[30m]))'
    ratios = server.query(f"{errors} / sum by (service_name) (rate({CALLS}[30m]))")
    assert by_label(ratios, "service_name") == {"ratio": pytest.approx(0.25)}


def test_slowest_span_is_the_exemplar_of_its_bucket(server):
    slowest, end_ns = next(otlp.ids) + 2, time.time_ns()
    otlp.send(server, [otlp.Span("traced", "one", end_ns, ms * 10**6) for ms in (3, 70, 5)])
    server.await_total(f'{CALLS}{{service_name="traced"}}', 3)
    expr = f'histogram_quantile(0.9, sum by (le) (rate({LATENCY}{{service_name="traced"}}[5m])))'
    period = {"start": end_ns // 10**9 - 60, "end": end_ns // 10**9 + 60}
    # An edge sends the exemplars after the counts.
    [found] = eventually(lambda: server.api("query_exemplars", query=expr, **period)["data"])
    ids = {"trace_id": f"{slowest:032x}", "span_id": f"{slowest:016x}"}
    assert found["exemplars"] == [{"labels": ids, "value": "70", "timestamp": end_ns // 10**6 / 1000}]
    assert (found["seriesLabels"]["__name__"], found["seriesLabels"]["le"]) == (LATENCY, "100")


def test_promtool_runs_instant_and_range_queries(server, ten_spans):
    times = f"--start={ten_spans - 60}", f"--end={ten_spans}", "--step=10s"
    for printed in (promtool_query(server, "instant", TEN), promtool_query(server, "range", TEN, *times)):
        assert 'span_name="at-once"' in printed and "10 @[" in printed


def test_promtool_lists_series_and_label_values(server, ten_spans):
    assert 'span_name="at-once"' in promtool_query(server, "series", f"--match={TEN}")
    assert "ten" in promtool_query(server, "labels", "service_name").split()


def test_promtool_reports_a_syntax_error(server):
    assert "bad_data" in promtool_query(server, "instant", "sum(", fails=True)


def test_post_with_an_rfc_3339_time_equals_get_with_a_unix_time(server, ten_spans):
    stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(ten_spans))
    posted = server.post_form("query", {"query": TEN, "time": stamp}).json()["data"]
    assert len(posted["result"]) == 1 and posted == server.api("query", query=TEN, time=ten_spans)["data"]


def test_buildinfo_names_a_version(server):
    assert server.api("status/buildinfo")["data"]["version"]
