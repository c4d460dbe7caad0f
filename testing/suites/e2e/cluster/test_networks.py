"""Edges behind a firewall or a proxy."""

import concurrent.futures
import contextlib
import os
import threading
import time

import pytest

from testing.harness import faults, otlp, ports, processes, tools, write_file
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.server import quick, tributary
from testing.harness.waiting import eventually

PROXY_PORT, EXTRA_PORT = 3128, 443
TINYPROXY = f"Port {PROXY_PORT}\nListen 127.0.0.1\nBasicAuth site secret\nConnectPort {EXTRA_PORT}\n"


def transport(core):
    [edge] = core.ctl("edge", "list")
    return edge["connected"] and edge["link"]["transport"]


def check(edge, *flags, environment=None, **options):
    command = "edge", "--check", "--data", edge.data, *flags
    return tributary(*command, env=environment, **options)


def test_an_edge_delivers_over_tcp_and_checks_its_network(tmp_path):
    with Cluster(tmp_path, "a", **quick()) as cluster:
        [core], edge = cluster.cores, cluster.add_edge("site")
        edge.config["link"] = {"transport": "tcp", "send_rate": "64KiB"}
        cluster.start()
        otlp.send(edge, otlp.spans(5, "shop", "buy"))
        core.await_total(f"sum({CALLS})", 5)
        assert transport(core) == "tcp" and "TCP, " in core.ctl_text("edge", "list")
        eventually(lambda: edge.request(ports.HEALTH, "GET", "/health/status").json()["delivered"])

        report = check(edge).stdout
        assert "over QUIC and over TCP" in report and "FAILED" not in report
        assert all(f"  {step} " in report for step in ("DNS", "proxy", "TCP", "UDP", "MTU", "certificate", "clock"))
        core.stop()
        assert "It needs outbound TCP" in check(edge, fails=True).stderr


@pytest.mark.long(minutes=2)
@pytest.mark.root("confines an edge with firewall rules")
def test_an_edge_joins_delivers_and_renews_through_a_proxy_that_allows_one_port(tmp_path):
    tools.require(tinyproxy="tinyproxy-bin")
    proxy = ["tinyproxy", "-d", "-c", write_file(tmp_path, "tinyproxy.conf", TINYPROXY)]
    with (
        faults.isolated(),
        processes.background(proxy, tmp_path / "proxy.log"),
        Cluster(tmp_path, "a", **quick(cluster={"certificate_lifetime": "20s"})) as cluster,
    ):
        [core], edge = cluster.cores, cluster.add_edge("site")
        # The port offset moves this port too.
        core.offset, core.owns_offset = 0, False
        core.config["listen"] = {"admin_extra": f"127.0.0.1:{EXTRA_PORT}"}
        cluster.start(core)
        edge.token_flags += "--join", f"127.0.0.1:{EXTRA_PORT}"
        edge.environment = {"HTTPS_PROXY": f"http://site:secret@127.0.0.1:{PROXY_PORT}", "NO_PROXY": ""}
        with faults.confined(edge, PROXY_PORT):
            cluster.start(edge)
            for sent in range(1, 4):
                certificate = edge.identity()["credentials"]["link_certificate"]
                eventually(lambda old=certificate: edge.identity()["credentials"]["link_certificate"] != old)
                otlp.send(edge, otlp.spans(1, "shop", "buy"))
                core.await_total(f"sum({CALLS})", sent)
            assert transport(core) == "tcp"
        wrong = {"HTTPS_PROXY": f"http://site:wrong@127.0.0.1:{PROXY_PORT}"}
        assert "right user and password" in check(edge, environment=wrong).stdout


@pytest.mark.long(minutes=2)
@pytest.mark.root("drops large datagrams with a firewall rule")
def test_an_edge_changes_to_tcp_when_the_mtu_becomes_too_small_for_quic(tmp_path):
    with faults.isolated(), Cluster(tmp_path, "a", **quick()) as cluster:
        [core], edge = cluster.cores, cluster.add_edge("site")
        cluster.start()
        eventually(lambda: transport(core) == "quic")
        with faults.udp_blocked(edge, above_bytes=1200):
            otlp.send(edge, [otlp.Span(os.urandom(8).hex(), "op", time.time_ns()) for _ in range(500)])
            core.await_total(f"sum({CALLS})", 500)
            eventually(lambda: transport(core) == "tcp")


@pytest.mark.long(minutes=15)
@pytest.mark.root("blocks UDP with a firewall rule")
def test_totals_are_exact_while_udp_is_blocked_and_opened_ten_times(tmp_path):
    over = threading.Event()

    def send(edge):
        sent = 0
        while not over.wait(0.2):
            otlp.send(edge, [otlp.Span(f"service-{number}", "op", time.time_ns()) for number in range(50)])
            sent += 50
        return sent

    def uses_tcp():
        return edge.counters("^tributary_link_uses_tcp$")

    with (
        faults.isolated(),
        Cluster(tmp_path, "a", **quick()) as cluster,
        concurrent.futures.ThreadPoolExecutor() as pool,
        contextlib.ExitStack() as running,
    ):
        edge = cluster.add_edge("site")
        cluster.start()
        load = pool.submit(send, edge)
        running.callback(over.set)
        for _ in range(10):
            with faults.udp_blocked(edge):
                eventually(uses_tcp)
            eventually(lambda: not uses_tcp())
            # After a shorter connection over QUIC, the edge would wait ever longer before it returns.
            time.sleep(60)
        over.set()
        cluster.cores[0].await_total(f"sum({CALLS})", load.result())
