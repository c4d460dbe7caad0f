"""The profiles of compose.yaml and the single edge, with a real Docker and the image of the release."""

import re
import time

import pytest

from testing.harness import otlp, ports, remote_write, write_file
from testing.harness.alerts import rule_group
from testing.harness.client import CALLS, Client
from testing.harness.peers import collector, prometheus_image
from testing.harness.prometheus import scrape_config
from testing.harness.waiting import eventually
from testing.suites.machines.docker import Docker, Programs
from testing.suites.machines.machine import GATEWAY, Machine, once_up, send_and_await

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "release", "prometheus")]

CORES, EDGES = ["core-1", "core-2", "core-3"], ["edge-eu", "edge-us"]
KEY, SECOND_KEY = "the-first-key-of-the-test", "the-second-key-of-the-test"
AGENT_IS_STORED = 'prometheus_agent_active_series{job="prometheus"} > bool 0'
# The offset of a client of the port 8428.
ALIAS = ports.API_ALIAS - ports.API
# A user of a store, as Prometheus's web configuration has it and as a header. The password is `secret`.
USERS = {"tributary": "$2b$04$9boiZyLMAahakRLk98PdweCMKDuzYrBkz6lNA/BE8qna2hbn2tXdO"}
BASIC = "Basic dHJpYnV0YXJ5OnNlY3JldA=="


@pytest.fixture(scope="module")
def programs():
    return Programs()


@pytest.fixture(scope="module")
def prometheus_archive(directory):
    return prometheus_image.archive(directory)


@pytest.fixture
def docker(programs, prometheus_archive, site, archives):
    with Docker(programs, site.folder / "docker") as docker:
        docker("load", "--input", *archives.dist.glob("*-x86_64.image.tar"))
        docker("load", "--input", prometheus_archive)
        yield docker


def outsider(offset=0, key=KEY):
    """A client that does not come through loopback."""
    return Client(offset, GATEWAY).with_key(key, None)


def start(docker, profile):
    docker.compose(f"--profile {profile} up -d --wait")
    assert_no_restarts(docker)


def assert_no_restarts(docker):
    restarts = {name: container["RestartCount"] for name, container in docker.containers().items()}
    assert not any(restarts.values()), restarts


def public_ports(docker):
    """The ports that are published beyond loopback."""
    bindings = [each["HostConfig"]["PortBindings"] or {} for each in docker.containers().values()]
    published = [address for binding in bindings for addresses in binding.values() for address in addresses]
    return {int(address["HostPort"]) for address in published if address["HostIp"] != "127.0.0.1"}


def is_refused(port, key):
    client = outsider(key=key) if key else Client(host=GATEWAY)
    if port in (4317, 4327):
        method = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
        client.offset = port - ports.OTLP_GRPC
        return otlp.grpc_call(client, method, b"", metadata=[("x-api-key", key)] if key else [])[0] == "UNAUTHENTICATED"
    if port in (4318, 4328):
        return client.request(port, "POST", "/v1/traces", "{}", {"Content-Type": otlp.JSON}).status == 401
    return client.request(port, "GET", "/metrics" if port == 8889 else "/api/v1/query?query=1").status == 401


def assert_key_protects(docker, *expected, key=KEY):
    assert public_ports(docker) == set(expected)
    for port in expected:
        assert is_refused(port, None) and is_refused(port, "a-key-that-nobody-has-set"), port
        eventually(lambda port=port: not is_refused(port, key))


def start_own_prometheus(docker, port, config, web_config):
    """The user's Prometheus, which has its port on the Docker host."""
    folder = docker.folder / "own"
    write_file(folder, "prometheus.yml", config)
    write_file(folder, "web.yml", web_config)
    flags = f"--config.file=/own/prometheus.yml --web.config.file=/own/web.yml --web.listen-address=:{port}"
    options = "--detach", "--network=host", f"--volume={folder}:/own"
    docker("run", *options, prometheus_image.NAME, *flags.split(), "--web.enable-remote-write-receiver")


def test_the_cluster_starts_and_stops_without_restarts(docker):
    cores, edges = [Client(offset) for offset in (0, 1, 2)], [Client(offset) for offset in (0, 10)]
    start(docker, "full")
    assert not public_ports(docker) and cores[0].is_up() and not Client(host=GATEWAY).is_up()
    assert len(send_and_await(edges, cores[2], "first")) == 2
    docker.compose("exec core-1 tributary ctl status --wait")

    # The other ports of `tributary dev` are published too. Port 8889 counts from its first scrape.
    assert cores[0].is_up("/health/status", ports.HEALTH) and cores[0].is_up("/health", ports.API_ALIAS)
    assert cores[0].counters("^tributary_core_up$") and edges[0].is_up("/metrics", ports.SPAN_METRICS)

    # The image has no shell, an ordinary user and a read-only root.
    docker.compose("exec core-2 sh -c true", fails=True)
    core = docker.containers()["core-2"]
    assert (core["Config"]["User"], core["HostConfig"]["ReadonlyRootfs"]) == ("65532:65532", True)

    docker.compose("stop core-1")
    send_and_await(edges, cores[1], "without-core-1")
    assert b'span_name="without-core-1"' in edges[0].request(ports.SPAN_METRICS, "GET", "/metrics").body
    once_up(lambda: cores[1].await_total(AGENT_IS_STORED, 1))
    assert_no_restarts(docker)
    start(docker, "full")

    # Docker kills no node, and the edges deliver their last counts before any core stops.
    for edge in edges:
        otlp.send(edge, otlp.spans(1, "machines", "last"))
    docker.compose("--profile full stop")
    assert not {name: code for name, each in docker.containers().items() if (code := each["State"]["ExitCode"])}
    docker.compose(f"up --wait {' '.join(CORES)}")
    once_up(lambda: cores[0].await_total(f'sum({CALLS}{{service_name="machines"}})', 6))
    listed = docker.compose("exec core-1 tributary ctl edge list")
    assert all(re.search(f"{name} .*signed off", listed) for name in EDGES), listed
    assert_no_restarts(docker)

    # The data outlives the containers, and the cluster gets an API key and generated traffic.
    docker.compose("--profile full down")
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY, TRIBUTARY_DEMO=1)
    start(docker, "full")
    assert_key_protects(docker, 4317, 4318, 4327, 4328, 8428, 8889, 9090, 9091, 9092)
    once_up(lambda: outsider().await_total(f'count(sum by (region) ({CALLS}{{service_name!="machines"}}))', 2))
    outsider().await_total(f'sum({CALLS}{{service_name="machines"}})', 6)
    grafana = dict(pair.split("=", 1) for pair in docker.containers()["grafana"]["Config"]["Env"])
    assert (grafana["GF_AUTH_ANONYMOUS_ENABLED"], grafana["GF_SECURITY_ADMIN_PASSWORD"]) == ("false", KEY)
    for tenant, variable, query in (
        ("default", "TRIBUTARY_API_KEY", CALLS),
        ("system", "TRIBUTARY_SYSTEM_API_KEY", "tributary_core_up"),
    ):
        source = Client().with_headers({"X-Scope-OrgID": tenant, "X-API-Key": grafana[variable]}, None)
        eventually(lambda source=source, query=query: source.query(query))
    assert_no_restarts(docker)


def test_no_prometheus_is_scraped_by_the_users_prometheus(docker):
    config = scrape_config("tributary", ports.SPAN_METRICS, honor_labels=True, authorization={"credentials": KEY})
    start_own_prometheus(docker, ports.API, config, {})
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY)
    start(docker, "no-prometheus")
    assert_key_protects(docker, 4317, 4318, 8428, 8889)
    send_and_await([outsider()], Client(), "scraped")
    outsider(ALIAS).await_total(CALLS, 1)


def test_no_vm_writes_to_the_users_store(docker):
    start_own_prometheus(docker, ports.API_ALIAS, {}, {"basic_auth_users": USERS})
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY, TRIBUTARY_REMOTE_WRITE_AUTHORIZATION=BASIC)
    start(docker, "no-vm")
    assert_key_protects(docker, 4317, 4318, 9090)
    send_and_await([outsider()], Client(ALIAS).with_headers({"Authorization": BASIC}, None), "written")

    docker.write_dotenv(TRIBUTARY_REMOTE_WRITE_RESEND="1m")
    start(docker, "no-vm")
    assert "resend: 1m" in docker.compose("exec no-vm /shell/cat /dev/shm/tributary.yaml")


@pytest.mark.needs("collector")
def test_no_collector_receives_from_the_users_collector(docker, tmp_path):
    protocols = {"grpc": {"endpoint": "0.0.0.0:4317"}, "http": {"endpoint": "0.0.0.0:4318"}}
    exporter = {"endpoint": "localhost:4327", "tls": {"insecure": True}, "headers": {"x-api-key": KEY}}
    config = {
        "receivers": {"otlp": {"protocols": protocols}},
        "exporters": {"otlp_grpc/tributary": exporter},
        "service": {"pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["otlp_grpc/tributary"]}}},
    }
    with collector.running(tmp_path, Client(), config) as own:
        docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY)
        start(docker, "no-collector")
        assert_key_protects(docker, 4327, 4328, 8428, 9090)
        send_and_await([own], outsider(), "collected")


def test_readme_moves_the_ports_and_loads_a_rule_file(docker):
    readme = (docker.checkout / "deploy/compose/README.md").read_text()
    write_file(docker.checkout, "compose.override.yaml", re.search("```yaml\n(services:.*?)```", readme, re.S)[1])
    start(docker, "no-collector")
    moved = Client(9190 - ports.API)
    assert not public_ports(docker) and moved.is_up() and not Client().is_up() and not Client(ALIAS).is_up()
    group = rule_group("constants", "10s", {"record": "seven", "expr": "vector(7)"})
    write_file(docker.checkout, "rules.yml", {"groups": [group]})
    for words in re.findall(r"^docker compose (.*rules\.yml.*)", readme, re.M):
        docker.compose(words.replace("core-1", "no-collector"))
    moved.await_total("seven", 7)


def test_vm_only_stores_samples_and_follows_the_key_in_dotenv(docker):
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY)
    start(docker, "vm-only")
    assert_key_protects(docker, 8428)
    remote_write.write_samples(outsider(ALIAS), [({"__name__": "stored"}, time.time(), 7)])
    outsider(ALIAS).await_total("stored", 7)

    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=SECOND_KEY)
    start(docker, "vm-only")
    assert_key_protects(docker, 8428, key=SECOND_KEY)
    assert is_refused(8428, KEY) and is_refused(8428, f"{KEY}-system")

    # An invalid key opens nothing, and revokes nothing.
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY="short")
    docker.compose("--profile vm-only up -d --wait", fails=True)
    assert "16 to 249" in docker.compose("logs api-key")
    assert is_refused(8428, None) and is_refused(8428, "short") and not is_refused(8428, SECOND_KEY)

    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY, TRIBUTARY_PUBLISH_ADDRESS="127.0.0.1")
    start(docker, "vm-only")
    assert not public_ports(docker) and Client(ALIAS).post_form("query", {"query": "1"}).status == 401

    # Without a key, the address is ignored.
    docker.write_dotenv(TRIBUTARY_PUBLISH_ADDRESS="0.0.0.0")
    start(docker, "vm-only")
    assert not public_ports(docker) and not Client(ALIAS, GATEWAY).is_up()
    Client(ALIAS).await_total("last_over_time(stored[1h])", 7)
    assert "dotenv" not in docker.compose("exec vm-only tributary ctl key list")


def test_prom_only_stores_what_its_agent_scrapes(docker):
    docker.write_dotenv(TRIBUTARY_COMPOSE_API_KEY=KEY)
    start(docker, "prom-only")
    assert_key_protects(docker, 9090)
    once_up(lambda: outsider().await_total(AGENT_IS_STORED, 1))


def test_a_single_edge_sends_to_a_core_on_another_machine(docker, site, archives):
    core = Machine(site, "core", "198.18.0.1", "cloud").boot()
    client = core.install_first_core(archives.first)
    core.ctl(f"edge token --region laptop --host {GATEWAY} --token-file /root/token")
    join = {"TRIBUTARY_JOIN": f"{core.address}:7444", "TRIBUTARY_TOKEN": core.sh("cat /root/token")}
    docker.compose("--file deploy/compose/edge.yaml up --wait", **join)
    send_and_await([client(GATEWAY)], client(core.address), "forwarded")
    assert_no_restarts(docker)
    docker.compose("--file deploy/compose/edge.yaml stop", **join)
    assert "signed off" in core.ctl("edge list")
