"""The format, the level and the content of the log on standard error."""

import json
import os

import pytest

from testing.harness import otlp
from testing.harness.server import Server, quick, tributary


def log_lines(server):
    """The lines of the log file that came from standard error."""
    lines = server.log.read_text().splitlines(keepends=True)
    return [line for line in lines if not line.startswith("--- ") and line not in server.printed]


def test_json_log_has_one_object_a_line_and_no_credentials_even_at_level_trace(tmp_path):
    with Server(tmp_path, config=quick(log={"format": "json", "level": "trace"})) as server:
        server.start()
        for body in (otlp.as_json(otlp.spans(1, "shop", "buy")), b"not a request"):
            otlp.post(server, body, Authorization="Bearer secret-b7f1")
        server.stop()
    lines = [json.loads(line) for line in log_lines(server)]
    assert all(line.keys() >= {"timestamp", "level", "target", "message"} for line in lines)
    assert "stopping" in [line["message"] for line in lines]
    assert "secret-b7f1" not in server.log.read_text()


def test_failed_start_is_logged_as_json_too(tmp_path):
    # The node opens its health port before its data folder, so it needs free ports.
    with Server(tmp_path) as server:
        flags = "--log-format", "json", "--data", "/proc/none", "--port-offset", str(server.offset)
        error = json.loads(tributary("dev", *flags, fails=True).stderr)
    assert error["level"] == "ERROR" and "/proc/none" in error["error"]


@pytest.mark.parametrize(
    "flags, environment, formats",
    [
        ((), {}, {"text"}),
        ((), {"TRIBUTARY_LOG_FORMAT": "json"}, {"json"}),
        (("--log-format", "text"), {"TRIBUTARY_LOG_FORMAT": "json"}, {"text"}),
        ((), {"RUST_LOG": "error"}, set()),
    ],
    ids=str,
)
def test_flag_overrides_environment_which_overrides_the_default(tmp_path, flags, environment, formats):
    with Server(tmp_path, *flags, config=quick()) as server:
        server.environment = environment
        server.start()
        server.stop()
    assert {"json" if line.startswith("{") else "text" for line in log_lines(server)} == formats


def test_invalid_rust_log_is_refused(tmp_path):
    done = tributary("dev", "--data", tmp_path / "data", fails=True, env=os.environ | {"RUST_LOG": "tributary=loud"})
    assert "RUST_LOG" in done.stderr and not (tmp_path / "data").exists()
