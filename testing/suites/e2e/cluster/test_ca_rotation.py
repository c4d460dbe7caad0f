"""The CA of a cluster is replaced while one of its edges is switched off."""

import contextlib
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness import otlp, ports, write_file
from testing.harness.client import CALLS
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.server import quick
from testing.harness.waiting import eventually

pytestmark = pytest.mark.long(minutes=1)

SPANS_PER_REQUEST = 50


def test_no_span_is_lost_and_the_old_ca_is_refused_afterwards(directory):
    with Cluster(directory, "abc", **quick(listen=EXPOSED)) as cluster:
        core, steady, absent = cluster.cores[0], cluster.add_edge("eu"), cluster.add_edge("us")
        cluster.start()
        cluster.settle()
        load = Load(cluster.create_key("apps", "--tenant=default", "--scope=write,read"), old := cluster.tls())
        cluster.await_tenant_registry()
        old_certificate = absent.identity()["credentials"]["link_certificate"]
        with load.running(steady, cluster.cores[1]):
            load.send(absent)
            absent.kill()
            both = core.ctl("ca", "rotate")["certificate"]
            new = ssl.create_default_context(cadata="".join(both.partition("-----END CERTIFICATE-----\n")[:2]))
            eventually(lambda: core.ctl("ca", "status")["waiting_for"] == ["edge/us"])
            assert "edge/us" in core.ctl_text("ca", "status") and "edge/us" in core.ctl_refusal("ca", "withdraw")
            assert "under way" in cluster.cores[1].ctl_refusal("ca", "rotate")
            for node in (*cluster.cores, steady):
                assert is_trusted(node, old) and is_trusted(node, new), node.name

            load.tls = ssl.create_default_context(cadata=core.ctl_text("ca", "show"))
            absent.start()
            with load.running(absent):
                eventually(lambda: not core.ctl("ca", "status")["waiting_for"])
                assert not core.ctl("ca", "withdraw")["previous_sha256"]
                load.tls = new
                eventually(lambda: not any(is_trusted(node, old) for node in (*cluster.cores, *cluster.edges)))

            assert_cores_refuse(absent, old_certificate, both)
            cluster.start(absent, joined := cluster.add_edge("asia"))
            cluster.await_tenant_registry()
            load.send(absent)
            load.send(joined)
        cluster.settle()
        for core in cluster.cores:
            core.with_key(load.key, new).await_total(f"sum({CALLS})", sum(load.sent))
        print(f"Each core has counted all {sum(load.sent)} spans.")


def test_edge_that_has_missed_a_rotation_joins_again_with_its_data(tmp_path):
    with Cluster(tmp_path, "a", **quick()) as cluster:
        core, edge = cluster.cores[0], cluster.add_edge("eu")
        cluster.start()
        otlp.send(edge, otlp.spans(3, "web", "op"))
        core.await_total(CALLS, 3)
        core.stop()
        otlp.send(edge, otlp.spans(5, "web", "op"))
        edge.kill()
        core.start()
        core.ctl("ca", "rotate")
        assert not core.ctl("ca", "withdraw", "--force")["previous_sha256"]

        (edge.data / "IDENTITY").unlink()
        token = core.ctl("edge", "token", "--name=eu", "--region=eu")
        edge.flags, edge.environment = ("--join", ",".join(token["join"])), {"TRIBUTARY_TOKEN": token["token"]}
        edge.start()
        core.await_total(f'{CALLS}{{region="eu"}}', 8)
        cluster.settle()


class Load:
    """Sends spans without retries, each request on a new connection that trusts the CAs of `tls`."""

    def __init__(self, key, tls):
        self.key, self.tls, self.sent = key, tls, []

    def send(self, node):
        spans = [span for number in range(SPANS_PER_REQUEST) for span in otlp.spans(1, node.name, f"op-{number}")]
        otlp.send(node.with_key(self.key, self.tls), spans, otlp.PROTOBUF)
        self.sent.append(len(spans))

    @contextlib.contextmanager
    def running(self, *nodes):
        def keep_sending(node):
            while not over.wait(0.05):
                self.send(node)

        over = threading.Event()
        with ThreadPoolExecutor() as pool:
            senders = [pool.submit(keep_sending, node) for node in nodes]
            try:
                yield
            finally:
                over.set()
        for sender in senders:
            sender.result()


def is_trusted(node, tls):
    with contextlib.suppress(ssl.SSLCertVerificationError):
        return otlp.post(node.with_headers({}, tls), b"{}").status == 401


def assert_cores_refuse(edge, certificate, cas):
    """Runs a registered edge with this link certificate. It trusts `cas`, and finds no admin port for a renewal."""

    def refusals():
        lines = [line for core in edge.cluster.cores for line in core.log.read_text().splitlines()]
        return sum("refused a connection" in line and "UnknownIssuer" in line for line in lines)

    edge.stop()
    identity, before = edge.identity(), refusals()
    cores = [core | {"admin": f"localhost:{ports.free_port()}"} for core in identity["credentials"]["cores"]]
    credentials = identity["credentials"] | {"link_certificate": certificate, "ca": cas, "cores": cores}
    write_file(edge.data, "IDENTITY", identity | {"credentials": credentials})
    edge.start()
    eventually(lambda: refusals() > before)
    edge.kill()
    # Any core that had accepted the edge would have sent it the true addresses.
    assert edge.identity()["credentials"] == credentials
    write_file(edge.data, "IDENTITY", identity)
