"""A configuration file takes effect, and an invalid one is refused with the place of each error."""

import time

import pytest

from testing.harness import otlp, write_file
from testing.harness.client import CALLS, LATENCY, by_label, total
from testing.harness.server import Server, quick, tributary

EDGE = {
    "window": "2s",
    "histogram": {"bounds": ["1ms", "20ms", "1s"]},
    "dimensions": ["http.route", "tier"],
    "external_labels": {"zone": "north"},
    "max_span_age": "1h",
    "max_span_ahead": "1s",
}
SHOP = '{service_name="shop"}'
# Each file, with the parts of the error that it must cause.
INVALID_FILES = {
    "unknown field": ("edge:\n  windwo: 5s\n", ["line 2", "edge.windwo", "window, grace"]),
    "unknown section": ("egde: {}\n", ["line 1", "egde", "edge, local_copy, receivers, sources, destinations"]),
    "window that does not divide a day": ("edge:\n  window: 7s\n", ["line 2", "edge.window", "7s", "divides a day"]),
    "bounds out of order": (
        "edge:\n  histogram:\n    bounds: [1ms, 2ms, 4ms, 3ms]\n",
        ["line 3", "edge.histogram.bounds[3]", "3ms", "more than 4ms"],
    ),
    "number without a unit": ("edge: { grace: 5 }\n", ["edge.grace", '"5"', "duration"]),
    "two invalid values": (
        "edge:\n  max_span_ahead: 9d\nreceivers:\n  max_request_size: 1KiB\n",
        ["line 2", "edge.max_span_ahead", "line 4", "receivers.max_request_size"],
    ),
    "invalid YAML": ("edge: [", ["line 1"]),
    "trace URL with a script": ("web_ui: { trace_url: \"javascript:alert('{trace}')\" }", ["web_ui.trace_url"]),
    "trace URL without a scheme": ("web_ui: { trace_url: '//localhost/{trace}' }", ["web_ui.trace_url"]),
    "trace URL without a placeholder": ("web_ui: { trace_url: 'http://localhost/trace/' }", ["web_ui.trace_url"]),
}


@pytest.fixture(scope="module")
def config():
    return quick(edge=EDGE, receivers={"max_request_size": "64KiB"})


@pytest.fixture(scope="module")
def start(server):
    """Sends three spans in one window and four in the next, and returns the start of the first."""
    start = int(time.time()) // 10 * 10 - 20
    for count, second in ((3, 1), (4, 3)):
        send_with_attributes(server, otlp.spans(count, "shop", "buy", (start + second) * 10**9))
    server.await_total(CALLS + SHOP, 7)
    return start


def send_with_attributes(server, batch):
    assert otlp.post(server, otlp.as_json(batch, {"http.route": "/buy"}, {"tier": "gold"})).status == 200


def restart(server, config):
    assert server.stop() == 0
    server.config = config
    server.start()


def test_printed_configuration_is_valid_and_means_the_same(tmp_path):
    printed = tributary("dev", "--print-config").stdout
    file = write_file(tmp_path, "printed.yaml", printed)
    assert tributary("dev", "--config", file, "--print-config").stdout == printed
    assert "is valid" in tributary("check", file).stdout


def test_printed_configuration_has_the_values_of_a_file_among_the_defaults(tmp_path, config):
    printed = tributary("dev", "--config", write_file(tmp_path, "some.yaml", config), "--print-config").stdout
    assert "window: 2s\n" in printed and "idle: 1h\n" in printed and 'zone": "north"' in printed


@pytest.mark.parametrize("case", INVALID_FILES)
def test_invalid_file_is_refused_with_the_place_and_the_accepted_values(tmp_path, case):
    text, expected = INVALID_FILES[case]
    file = write_file(tmp_path, "invalid.yaml", text)
    for arguments in (("check", file), ("dev", "--config", file, "--data", tmp_path / "data")):
        error = tributary(*arguments, fails=True).stderr
        assert "panicked" not in error and all(part in error for part in (str(file), *expected)), error
    assert not (tmp_path / "data").exists()


def test_missing_file_is_named():
    assert "/no/such.yaml" in tributary("dev", "--config", "/no/such.yaml", fails=True).stderr


def test_bucket_on_a_machine_without_ca_certificates_names_their_package(tmp_path):
    with Server(tmp_path, config={"backup": {"url": "s3://metrics?endpoint=https://127.0.0.1:9"}}) as server:
        server.environment = {"SSL_CERT_FILE": "/dev/null", "SSL_CERT_DIR": str(tmp_path)}
        server.environment["TRIBUTARY_BACKUP_KEY"] = "ab" * 32
        server.spawn()
        assert server.wait() == 1
        assert "install the package ca-certificates" in server.log.read_text()


def test_dimensions_and_external_labels_become_labels(server, start):
    [series] = map(dict, server.query(CALLS + SHOP))
    assert series.items() >= {"http_route": "/buy", "tier": "gold", "zone": "north"}.items()


def test_spans_count_at_the_end_of_their_window(server, start):
    assert [total(server.query(CALLS + SHOP, start + second)) for second in (2, 4)] == [3, 7]


def test_buckets_have_the_configured_bounds(server, start):
    assert by_label(server.query(LATENCY + SHOP), "le") == {"1": 0, "20": 7, "1000": 7, "+Inf": 7}


@pytest.mark.parametrize("minutes", [-120, 9])
def test_spans_that_are_too_old_or_too_far_ahead_are_rejected(server, minutes):
    batch = otlp.spans(2, "other", "x", time.time_ns() + minutes * 60 * 10**9)
    rejected, reason = otlp.partial_success(otlp.post(server, otlp.as_json(batch)))
    assert rejected == 2 and reason


def test_request_over_the_configured_size_is_refused(server):
    assert otlp.post(server, b'{"resourceSpans":[' + b" " * (64 << 10) + b"]}").status == 413


def test_earlier_spans_get_the_new_buckets_when_window_and_bounds_change(server, start):
    restart(server, quick(edge=EDGE | {"window": "1s", "histogram": {"bounds": ["20ms", "1400ms"]}}))
    send_with_attributes(server, otlp.spans(5, "shop", "buy", duration_ns=1_200_000_000))
    assert len(server.await_total(CALLS + SHOP, 12)) == 1
    assert by_label(server.query(LATENCY + SHOP), "le") == {"20": 7, "1400": 12, "+Inf": 12}


def test_names_of_tempo_are_those_of_its_metrics_generator_in_seconds(server):
    restart(server, quick(span_metric_names="tempo"))
    otlp.send(server, otlp.spans(4, "till", "buy", duration_ns=2 * 10**9))
    server.await_total('traces_spanmetrics_calls_total{service="till",span_name="buy"}', 4)
    assert total(server.query('traces_spanmetrics_latency_sum{service="till"}')) == 8
