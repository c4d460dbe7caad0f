"""The Terraform examples, with machines that run the boot scripts which Terraform has rendered."""

import base64
import hashlib
import os
import re
import time
import urllib.parse

import pytest

from testing.harness import ROOT, otlp, ports, processes, tools, write_file
from testing.harness.client import CALLS
from testing.harness.peers.collector import collector_binary
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.peers.exporters import Exporters
from testing.harness.probe import Probe
from testing.harness.waiting import eventually
from testing.suites.machines.clouds import stand_ins
from testing.suites.machines.clouds.apis import DOWNLOADS, metadata_mock
from testing.suites.machines.clouds.deployment import OPERATOR, Deployment
from testing.suites.machines.clouds.distance import distant
from testing.suites.machines.clouds.google_apis import OWNER
from testing.suites.machines.clouds.network import LINK_PORT
from testing.suites.machines.clouds.stand_ins import PROJECT, State
from testing.suites.machines.machine import (
    GATEWAY,
    PATIENCE_SECONDS,
    ip,
    is_private,
    once_up,
    run,
    send_and_await,
    tls_client,
)

AWS_ACCOUNT = "123456789012"
# The region of each example's cores, and that of its edges.
REGIONS = {"aws": ("eu-west-1", "eu-central-1"), "gcp": ("europe-west1", "us-central1")}

pytestmark = [pytest.mark.root("starts containers"), pytest.mark.needs("dist", "release", "collector")]


@pytest.fixture(scope="module", autouse=True)
def installed():
    stand_ins.install()
    metadata_mock()


@pytest.fixture(scope="module")
def haproxy():
    collector_binary()
    tools.require("haproxy")
    return "haproxy"


@pytest.fixture(scope="module")
def programs():
    """The folders with the programs of an operator."""
    tools.require("jq", "curl")
    create = "micromamba create -y -q -c conda-forge google-cloud-sdk=588.0.0 -p".split()
    gcloud = tools.installed("gcloud-588.0.0", lambda home: tools.run([*create, home / "conda"]))
    return [tools.venv("awscli", ["awscli==1.46.3"]), gcloud / "conda/bin"]


def readme_commands(heading):
    """The blocks of commands under a heading."""
    section = (ROOT / "terraform/README.md").read_text().split(f"\n{heading}\n")[1].split("\n##")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.S)


def as_operator(deployment, programs, example, script):
    """Runs commands in the folder of an example, with the real command line tools. Returns their output."""
    hosts = deployment.apis.files("operator")["/etc/hosts"]
    hosts += "".join(f"{address} {host}\n" for host, address in deployment.network.balancers.items())
    run(["mount", "--bind", write_file(deployment.site.folder, "hosts", hosts), "/etc/hosts"])
    folders = *programs, os.path.dirname(example.program), os.path.dirname(deployment.archives.program)
    environment = {name: value for name, value in example.environment.items() if "PROXY" not in name} | {
        "PATH": ":".join(map(str, [*folders, os.environ["PATH"]])),
        "CLOUDSDK_AUTH_ACCESS_TOKEN": OWNER,
        "CLOUDSDK_CORE_CUSTOM_CA_CERTS_FILE": deployment.apis.ca,
        "CLOUDSDK_CORE_CHECK_GCE_METADATA": "false",
    }
    return run(["bash", "-ec", script], cwd=example.folder, env=environment).stdout


@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("cloud", ["aws", "gcp"])
def test_quick_start_works_for_the_operator_and_a_stranger_reaches_nothing(programs, site, archives, cloud):
    deployment = Deployment(site, archives)
    example, network = deployment.example(cloud, allowed_cidrs=OPERATOR), deployment.network
    deployment.apply(example)
    # The first block writes the variables and applies them, as has been done here.
    printed = as_operator(deployment, programs, example, "".join(readme_commands("## Quick start")[1:]))
    web_ui = printed.split()[-1]
    assert '"service_name":"shop"' in printed
    assert "<title>" in run(["curl", "--fail", "--cacert", example.folder / "ca.pem", web_ui]).stdout

    [endpoints] = example.outputs()["otlp_endpoints"].values()
    query, edges = (urllib.parse.urlsplit(url).hostname for url in (web_ui, endpoints["http"]))
    expected = {(name, port) for name in deployment.names("core") for port in (LINK_PORT, ports.ADMIN)}
    expected |= {(query, ports.API), (edges, ports.OTLP_GRPC), (edges, ports.OTLP_HTTP)}
    eventually(lambda: network.open_ports() >= expected)
    assert network.open_ports() == expected
    site.connect("stranger", "198.19.254.200")
    assert network.open_ports("/run/netns/stranger") == set()
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=10)
@pytest.mark.timeout(2700, func_only=True)
@pytest.mark.parametrize(
    ("cloud", "new", "backup"), [("aws", "eu-north-1", "eu-central-1"), ("gcp", "europe-north1", "europe-west4")]
)
def test_quick_start_recovers_from_the_loss_of_the_cores_region(programs, site, archives, cloud, new, backup):
    deployment, lost = Deployment(site, archives), REGIONS[cloud][0]
    example = deployment.example(cloud, allowed_cidrs=OPERATOR)
    deployment.apply(example)
    deployment.connect(example)
    [endpoints] = example.outputs()["otlp_endpoints"].values()
    deployment.regions_with_spans([endpoints], example, "first")
    deployment.ctl("backup", "create")
    edges, total = deployment.client(endpoints["http"]), f'sum({CALLS}{{service_name="load"}})'
    before = {name: deployment.described[name] for name in deployment.names("edge")}

    def send():
        body = otlp.spans(100, "load", "GET /")
        once_up(lambda: otlp.send(edges, body))

    writes = Probe(send, 0.5)
    eventually(lambda: sum(deployment.client(example.outputs()["query_url"]).query(total).values()) > 3000)
    began = time.monotonic()
    deployment.lose_region(lost)
    with pytest.raises(AssertionError, match=r"region is lost|403"):
        example.plan()

    # The emulated clouds boot their machines when the test says so, which it has to do after the apply.
    _, first, rest = readme_commands("### The region of the cores")
    as_operator(deployment, programs, example, f"LOST={lost} NEW={new} BACKUP={backup}\n{first}")
    deployment.apply(example)
    applied = time.monotonic()
    core = deployment.client(
        as_operator(deployment, programs, example, rest.removeprefix("terraform apply\n")).split()[-1]
    )
    once_up(lambda: core.query(total))
    print(f"After the loss, the apply ended in {applied - began:.0f} s, a query in {time.monotonic() - began:.0f} s")
    sent = 100 * len(writes.successes)
    eventually(lambda: sum(core.query(total).values()) > sent, PATIENCE_SECONDS, every=2)
    print(f"The edges had delivered their backlog after {time.monotonic() - began:.0f} s")
    deployment.connect(example)
    releases = "--cores", example.outputs()["release"]
    deployment.tributary("ctl", "upgrade", "status", "--wait", *releases)
    writes.stop()
    core.await_total(total, 100 * len(writes.successes))
    assert not writes.failures and {name: deployment.described[name] for name in before} == before
    eventually(lambda: not core.api("query", query=total).get("warnings"), PATIENCE_SECONDS, every=2)
    deployment.clouds.recover_region(lost)
    for path, resource in deployment.clouds.google.resources.items():
        if lost in path and resource.get("deletionProtection"):
            resource["deletionProtection"] = False
    example.destroy_lost(lost)
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=12)
@pytest.mark.timeout(2700, func_only=True)
def test_lost_first_of_three_regions_is_replaced(programs, site, archives):
    deployment = Deployment(site, archives)
    cores = deployment.example("three-regions", allowed_cidrs=OPERATOR)
    deployment.apply(cores)
    deployment.connect(cores)
    cluster = deployment.ctl("status")["cluster"]
    deployment.lose_region("eu-west-1")
    survivors = {machine.name: machine.process_id() for machine in deployment.machines("")}
    as_operator(deployment, programs, cores, "../../forget-region.sh eu-west-1")
    deployment.apply(cores, aws_regions=["eu-north-1", "us-east-2"])
    as_operator(deployment, programs, cores, "until . ../../connect.sh; do sleep 10; done")
    eventually(lambda: len(deployment.ctl("status", core=1)["cores"]) == 4, PATIENCE_SECONDS, every=2)
    deployment.tributary("ctl", "core", "remove", "core-eu-west-1-1", core=1)
    deployment.connect(cores)
    assert deployment.ctl("status")["cluster"] == cluster
    assert {name: site.machines[name].process_id() for name in survivors} == survivors
    deployment.ctl("backup", "create")
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=5)
@pytest.mark.parametrize(("cloud", "other"), [("aws", "gcp"), ("gcp", "aws")])
def test_edges_of_both_clouds_join_from_states_of_their_own(site, archives, cloud, other):
    """The edges of the other cloud are in private subnets. Those on Google Cloud have a project of their own."""
    deployment = Deployment(site, archives)
    network = State.network(deployment.clouds, other, REGIONS[other][1]).outputs()
    cores = deployment.example(cloud, allowed_cidrs=OPERATOR | {"nat": network["nat"]}, edge_regions=[])
    deployment.apply(cores.edit("cores", edge_accounts=["team-project" if cloud == "aws" else AWS_ACCOUNT]))

    def edges(kind, **variables):
        variables |= {"project": "team-project"} if kind == "gcp" else {}
        return deployment.example(
            f"{kind}-edges", cluster=cores.outputs()["cluster"], region=REGIONS[kind][1], **variables
        )

    private = edges(other, network=network["network"]).edit("edges", machines={"count": 1})
    public = edges(cloud).edit("edges", machines={"count": 1}, otlp_public=True, client_cidrs=OPERATOR)
    deployment.apply(private)
    deployment.apply(public)
    assert [is_private(one.address) for one in private.machines().values()] == [True]
    deployment.apply(cores, allowed_cidrs=cores.variables["allowed_cidrs"] | public.outputs()["source_cidrs"])
    deployment.connect(cores)
    endpoints = [state.outputs()["otlp_endpoints"] for state in (private, public)]
    assert deployment.regions_with_spans(endpoints, cores, "both") == {"eu-central-1", "us-central1"}
    deployment.assert_settled_and_safe()

    # The edge that is destroyed signs off, so queries do not wait for it.
    before = {machine.name: machine.process_id() for machine in deployment.machines("")}
    deployment.destroy(public)
    assert deployment.regions_with_spans(endpoints[:1], cores, "one") == {REGIONS[other][1]}
    assert all(machine.process_id() == before[machine.name] for machine in deployment.machines(""))
    assert cores.plan() == private.plan() == {}


@pytest.mark.long(minutes=5)
def test_counts_are_exact_when_one_of_three_regions_is_switched_off(site, archives):
    """With windows of one second, the edge's longest wait for an acknowledgement is the pause of writes."""
    deployment = Deployment(site, archives, exempt=[GATEWAY])
    cores = deployment.example("three-regions", allowed_cidrs=OPERATOR)
    cores.apply()
    edges = deployment.example("gcp-edges", cluster=cores.outputs()["cluster"], region="us-west1")
    edges.edit("edges", machines={"count": 1}, otlp_public=True, client_cidrs=OPERATOR)
    edges.edit("edges", config="edge: { window: 1s }").apply()
    deployment.apply(cores, allowed_cidrs=OPERATOR | edges.outputs()["source_cidrs"])
    round_trips = {("eu-west-1", "us-east-2"): 90, ("us-east-2", "us-west1"): 80, ("eu-west-1", "us-west1"): 150}
    placed = [(machine, deployment.described[machine.name].region) for machine in deployment.machines("")]
    site.enter_context(distant(placed, round_trips))
    deployment.connect(cores)
    assert deployment.ctl("settings", "show")["cluster.max_round_trip"] == "250ms"
    assert {core["zone"] for core in deployment.ctl("status")["cores"]} == {region for _, region in placed}
    assert deployment.regions_with_spans([edges.outputs()["otlp_endpoints"]], cores, "first") == {"us-west1"}
    deployment.ctl("backup", "create")
    deployment.assert_settled_and_safe()
    print(deployment.tributary("ctl", "status"))

    edge = deployment.client(edges.outputs()["otlp_endpoints"]["http"])
    # The loss of the core that the edge is connected to is the worst case.
    lost = site.machines[deployment.ctl("edge", "list")[0]["core"]]
    core = deployment.client(next(one for one in deployment.machines("core") if one != lost).address)
    reader = deployment.ctl("key", "create", "reader", "--operator", "--read-only")["key"]
    metrics = tls_client(deployment.machines("edge")[0].address, reader, deployment.operator["ca"])
    total = f'sum({CALLS}{{service_name="load"}})'

    def send():
        otlp.send(edge, [span for number in range(100) for span in otlp.spans(1, "load", f"op-{number}")])

    def query():
        assert not core.api("query", query=total).get("warnings")

    def await_progress():
        sent = 100 * len(writes.successes)
        eventually(lambda: sum(core.query(total).values()) > sent)

    writes, queries = Probe(send, 0.1), Probe(query, 0.1)
    await_progress()
    before = eventually(lambda: metrics.counters_by("tributary_edge_ack_duration_seconds_bucket", "le"))
    began = time.monotonic()
    ip(f"-n {lost.id} link set eth0 down", f"-n {lost.id} link set far down")
    lost.power_off()
    await_progress()
    print(f"Spans from after the loss were answered {time.monotonic() - began:.1f} s later")
    writes.stop()
    core.await_total(total, 100 * len(writes.successes))
    queries.stop()
    after = metrics.counters_by("tributary_edge_ack_duration_seconds_bucket", "le")
    added = {float(bound): count - before[bound] for bound, count in after.items()}
    pause = min(bound for bound, count in added.items() if count == max(added.values()))
    print(f"Without {lost.name}, the edge waited at most {pause} s. Clients' writes: {writes}. Queries: {queries}")
    assert not writes.failures and not queries.failures and pause <= 10


@pytest.mark.long(minutes=8)
@pytest.mark.parametrize("cloud", REGIONS)
def test_protected_cluster_stays_and_a_destroyed_one_is_restored(site, archives, cloud):
    deployment = Deployment(site, archives)
    example = deployment.example(cloud, allowed_cidrs=OPERATOR).edit("edges", machines={"count": 1})
    deployment.apply(example)
    deployment.connect(example)
    deployment.regions_with_spans(example.outputs()["otlp_endpoints"].values(), example, "earlier")

    before = example.resources().keys()
    with pytest.raises(AssertionError, match="Apply deletion_protection = false"):
        example.destroy()
    assert example.resources().keys() == before
    example.apply(deletion_protection=False)
    backup, old_edges = example.outputs()["backup_url"], deployment.ctl("edge", "list")
    deployment.ctl("backup", "create")
    deployment.destroy(example)
    for secret in [id for id in deployment.apis.google.versions if "backup" not in id]:
        del deployment.apis.google.versions[secret]

    deployment.apply(example, restore_url=backup)
    deployment.connect(example)
    assert example.outputs()["backup_url"] != backup
    for edge in old_edges:
        deployment.tributary("ctl", "edge", "remove", edge["id"])
    deployment.regions_with_spans(example.outputs()["otlp_endpoints"].values(), example, "later")
    deployment.client(example.outputs()["query_url"]).await_total(f'sum({CALLS}{{span_name="earlier"}})', 1)
    deployment.ctl("backup", "create")
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=4)
@pytest.mark.parametrize("cloud", REGIONS)
def test_no_machine_needs_a_public_address(site, archives, cloud):
    """The archive is at a URL, and the edge has a certificate of the team's own CA."""
    deployment, region = Deployment(site, archives), REGIONS[cloud][0]
    apis, network = deployment.apis, State.network(deployment.clouds, cloud, region).outputs()["network"]
    apis.downloads["/tributary.tar.gz?a=1&b=2"] = archives.first
    if cloud == "aws":
        manager = deployment.clouds.aws("secretsmanager", region)
        secret = manager.create_secret(Name="tls", SecretString=apis.pem.read_text())["ARN"]
    else:
        secret = f"projects/{PROJECT}/secrets/tls"
        deployment.clouds.google.resources[f"/secrets/v1/{secret}"] = {}
        apis.google.versions[secret] = [{"data": base64.b64encode(apis.pem.read_bytes()).decode()}]
    url, sha256 = (
        f"https://{DOWNLOADS}/tributary.tar.gz?a=1&b=2",
        hashlib.sha256(archives.first.read_bytes()).hexdigest(),
    )
    example = deployment.example(cloud, archive=url, allowed_cidrs={"vpn": "10.0.0.0/8"}, edge_regions=[region])
    example.edit("cores", regions=[{"name": region, "network": network}], query_public=False, archive_sha256=sha256)
    example.edit(
        "edges", network=network, machines={"count": 1}, otlp_public=False, archive_sha256=sha256, tls_secret=secret
    )
    deployment.apply(example)
    assert all(is_private(machine.address) for machine in deployment.machines(""))
    deployment.connect(example)

    host = deployment.client(example.outputs()["otlp_endpoints"][region]["http"]).host
    edge = tls_client(host, deployment.key, apis.ca.read_text())
    send_and_await([edge], deployment.client(example.outputs()["query_url"]), "private")
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=4)
def test_on_google_cloud_a_revoked_operator_key_and_an_edges_disk_are_replaced(site, archives):
    deployment = Deployment(site, archives)
    example = deployment.example("gcp", allowed_cidrs=OPERATOR).edit("edges", machines={"count": 1})
    deployment.apply(example)
    deployment.connect(example)
    endpoints, secrets = example.outputs()["otlp_endpoints"].values(), deployment.apis.secrets
    deployment.regions_with_spans(endpoints, example, "first")
    deployment.machines("core")[1].sh("tributary ctl key recover")
    eventually(lambda: deployment.operator["key"] not in secrets()[example.outputs()["operator_secret_id"]], every=2)
    deployment.connect(example)

    [name] = deployment.names("edge")
    deployment.apply(example, [deployment.described[name].disk_resource])
    deployment.regions_with_spans(endpoints, example, "new-disk")
    deployment.assert_settled_and_safe()


@pytest.mark.long(minutes=12)
@pytest.mark.timeout(2700, func_only=True)
def test_counts_are_exact_while_machines_are_upgraded_and_replaced(site, archives, haproxy):
    deployment = Deployment(site, archives, exempt=[GATEWAY])
    example = deployment.example("aws", deletion_protection=False)
    write_file(example.folder, "edges.tf", 'output "edge_release" { value = one(values(module.edges)).release }')
    deployment.apply(example)
    deployment.connect(example)
    send_and_await(deployment.clients("edge"), deployment.clients("core")[-1], "first")

    def roll_out(fails=False, **variables):
        """Applies, waits for the release, and returns the nodes that have restarted."""
        before = {machine.name: machine.process_id() for machine in deployment.machines("")}
        example.apply(**variables)
        releases = "--cores", example.outputs()["release"], "--edges", example.outputs()["edge_release"]
        deployment.tributary("ctl", "upgrade", "status", "--wait", *releases, fails=fails)
        for machine in deployment.machines(""):
            machine.sh("systemctl start tributary-follow", fails=None)  # as its timer would
        deployment.ctl("status", "--wait")
        return [machine.name for machine in deployment.machines("") if machine.process_id() != before[machine.name]]

    example.edit("edges", config="edge: { grace: 1s }\n")
    assert roll_out() == deployment.names("edge")

    first, second = (machine.address for machine in deployment.machines("edge"))
    config = re.sub(".*edge-3.*", "", (ROOT / "deploy/balancers/haproxy.cfg").read_text())
    config = config.replace("on-marked-down shutdown-sessions", "")  # The modules' balancers keep connections too.
    config = write_file(site.folder, "haproxy.cfg", config.replace("10.0.0.11", first).replace("10.0.0.12", second))
    site.enter_context(processes.background([haproxy, "-f", config], site.folder / "haproxy.log"))
    eventually(lambda: ports.OTLP_HTTP in ports.taken())
    # HAProxy stands in for the load balancer, whose name the edges have in their certificates.
    [endpoints] = example.outputs()["otlp_endpoints"].values()
    host = urllib.parse.urlsplit(endpoints["http"]).hostname
    run(["mount", "--bind", write_file(site.folder, "hosts", f"127.0.0.1 localhost {host}\n"), "/etc/hosts"])
    balancer = tls_client(host, deployment.key, deployment.operator["ca"])
    exporters = site.enter_context(Exporters(site.folder))
    for protocol in ("grpc", "http"):
        exporters.add_sdk("python", protocol, balancer, key=deployment.key, ca_file=deployment.ca_file)
        exporters.add_collector(protocol, balancer, deployment.ca_file, bearertokenauth={"token": deployment.key})

    with exporters.outage():
        assert roll_out(archive=archives.next()) == deployment.names("")
    # Only one core tries a bad archive, and only once.
    assert roll_out(fails=True, archive=archives.truncated()) == []
    assert len(roll_out(fails=True, archive=archives.failing())) == 1
    assert roll_out(archive=archives.next()) == []
    assert sum(len(node["failures"]) for node in deployment.ctl("upgrade", "status")["nodes"]) == 2

    name = deployment.names("core")[0]
    for resource, keeps_id in (("instance_resource", True), ("disk_resource", False)):
        before = deployment.ctl("status")
        deployment.apply(example, [getattr(deployment.described[name], resource)])
        eventually(lambda: "runs release" in site.machines[name].log(), PATIENCE_SECONDS, every=1)
        after = deployment.ctl("status", "--wait")
        assert after["cluster"] == before["cluster"] and len(after["cores"]) == 3
        assert (after["node"] == before["node"]) == keeps_id
    assert_all_counted(exporters, [balancer], deployment.clients("core"))
    deployment.assert_settled_and_safe()
