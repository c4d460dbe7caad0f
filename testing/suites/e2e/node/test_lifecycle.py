"""Starting, stopping and restarting: acknowledged data stays, and an error names what prevents a start."""

import contextlib
import http.client
import signal
import socket
import time

import pytest

from testing.harness import otlp, ports, processes, write_file
from testing.harness.client import CALLS, LATENCY
from testing.harness.server import Server, quick
from testing.harness.waiting import DEADLINE_SECONDS, eventually

HEALTH_PATHS = "/health", "/health/status", "/health/status?verbose"


def refusal(server):
    """What a node prints when it refuses to start."""
    error = processes.run(server.command(), fails=True).stderr
    assert "panicked" not in error
    return error


def health(server):
    return [server.request(ports.HEALTH, "GET", path) for path in HEALTH_PATHS]


def test_health_is_good_as_soon_as_the_banner_is_printed(server):
    replies = health(server)
    assert [reply.status for reply in replies] == [200] * 3
    for reply, status in zip(replies[1:], ("Server available", "StatusOK")):
        assert (reply.json()["healthy"], reply.json()["status"]) == (True, status)
        assert reply.json()["components"]["edge:local"]["status"] == "StatusOK"


def test_head_request_claims_no_length_for_the_nodes_metrics(server):
    reply = server.request(ports.SELF_METRICS, "HEAD", "/metrics")
    assert reply.status == 200 and "content-length" not in reply.headers


def test_restart_keeps_the_past_and_the_spans_that_were_acknowledged_last(server):
    start, before = int(time.time()) - 10, '{span_name="before"}'
    otlp.send(server, otlp.spans(25, "kept", "before"))
    server.await_total(CALLS + before, 25)
    # The node stores its own metrics every 10 s. All samples up to the latest stored one are final.
    names = eventually(lambda: server.api("label/__name__/values", **{"match[]": '{__name__=~"tributary_.*"}'})["data"])
    end = int(time.time()) + 1
    eventually(lambda: server.query(f"timestamp(up) > {end}") and server.query(f"timestamp({names[0]}) > {end}"))

    def answers():
        expressions = CALLS + before, f"sum by (le) ({LATENCY}{before})", "up", names[0]
        return [server.query_range(expr, start, end, 1) for expr in expressions]

    expected = answers()
    otlp.send(server, otlp.spans(7, "kept", "last"))
    assert server.stop() == 0
    server.start()
    assert all(expected) and answers() == expected
    server.await_total(CALLS, 32)


def test_second_process_on_the_same_data_folder_is_refused(server):
    with Server(server.directory, config=server.config) as second:
        assert str(server.data) in refusal(second)
    assert server.query("vector(1)")


def test_folder_with_other_files_is_refused_and_left_alone(tmp_path):
    note = write_file(tmp_path, "data/note.txt", "This is not a data folder.\n")
    with Server(tmp_path) as server:
        assert str(server.data) in refusal(server)
        assert list(server.data.iterdir()) == [note]


@pytest.mark.parametrize("port", ports.PORTS)
def test_port_in_use_is_named_with_the_flag_that_avoids_it(tmp_path, port):
    with Server(tmp_path, config=quick()) as server, socket.create_server(("127.0.0.1", server.port(port))):
        error = refusal(server)
        assert str(server.port(port)) in error and "--port-offset" in error


def test_ctrl_c_stops_the_node_cleanly(server):
    assert server.stop(signal.SIGINT) == 0


def test_health_is_503_while_a_stopping_node_waits_for_an_open_request(tmp_path):
    def health_while_stopping():
        """Returns None if the node, which waits only briefly, has ended before the test has asked it."""
        server.start()
        replies = None
        with socket.create_connection(("127.0.0.1", server.port(ports.OTLP_HTTP)), DEADLINE_SECONDS) as request:
            request.sendall(b"POST /v1/traces HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n")
            request.sendall(b"Content-Length: 9\r\nExpect: 100-continue\r\n\r\n")
            assert request.recv(100).startswith(b"HTTP/1.1 100")
            server.process.terminate()
            with contextlib.suppress(OSError, http.client.HTTPException):
                eventually(lambda: server.request(ports.HEALTH, "GET", "/health").status == 503, every=0.01)
                replies = health(server)
            exit_codes.append(server.wait())
        return replies

    exit_codes = []
    with Server(tmp_path, config=quick()) as server:
        replies = eventually(health_while_stopping)
    assert set(exit_codes) == {0} and [reply.status for reply in replies] == [503] * 3
    assert [reply.json()["status"] for reply in replies] == ["Server not available"] * 2 + ["StatusStopping"]
    assert not any(reply.json()["healthy"] for reply in replies[1:])
