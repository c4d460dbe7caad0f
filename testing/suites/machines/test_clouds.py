"""The Terraform examples, with machines that run the boot scripts which Terraform has rendered."""

import json
import os
import re
import shlex
import urllib.parse

import pytest

from testing.harness import ROOT, ports, processes, tools, write_file
from testing.harness.peers.collector import collector_binary
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.peers.exporters import Exporters
from testing.harness.waiting import eventually
from testing.suites.machines.clouds import stand_ins
from testing.suites.machines.clouds.apis import OWNER, CloudApis, metadata_mock
from testing.suites.machines.clouds.network import LINK_PORT, Network
from testing.suites.machines.machine import GATEWAY, PATIENCE_SECONDS, Machine, run, send_and_await, tls_client

pytestmark = pytest.mark.root("starts containers")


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


@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("cloud", ["aws", "gcp"])
def test_quick_start_works_for_the_operator_and_a_stranger_reaches_nothing(programs, site, archives, cloud):
    deployment = Deployment(site, archives, cloud, exempt=[], allowed_cidrs=[f"{GATEWAY}/32"])
    example, network = deployment.example, deployment.network
    hosts = deployment.apis.files("operator")["/etc/hosts"]
    hosts += "".join(f"{address} {host}\n" for host, address in network.balancers.items())
    run(["mount", "--bind", write_file(site.folder, "hosts", hosts), "/etc/hosts"])
    folders = *programs, os.path.dirname(example.program), os.path.dirname(archives.program), os.environ["PATH"]
    environment = {name: value for name, value in example.environment.items() if "PROXY" not in name} | {
        "PATH": ":".join(map(str, folders)),
        "CLOUDSDK_AUTH_ACCESS_TOKEN": OWNER,
        "CLOUDSDK_CORE_CUSTOM_CA_CERTS_FILE": deployment.apis.certificate,
        "CLOUDSDK_CORE_CHECK_GCE_METADATA": "false",
    }
    # The first block writes the variables and applies them, as `Deployment` has done.
    quick_start = (ROOT / "terraform/README.md").read_text().split("## Quick start")[1].split("\n## ")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", quick_start, re.S)[1:])
    printed = run(["bash", "-ec", script], cwd=example.folder, env=environment, timeout=300).stdout
    web_ui = printed.split()[-1]
    assert '"service_name":"shop"' in printed
    assert "<title>" in run(["curl", "--fail", "--cacert", example.folder / "ca.pem", web_ui]).stdout

    query, [otlp] = urllib.parse.urlsplit(web_ui).hostname, example.outputs()["otlp_endpoints"].values()
    expected = {(name, port) for name in deployment.names("core") for port in (LINK_PORT, ports.ADMIN)}
    expected |= {(query, ports.API), (otlp["balancer"], ports.OTLP_GRPC), (otlp["balancer"], ports.OTLP_HTTP)}
    eventually(lambda: network.open_ports() >= expected)
    assert network.open_ports() == expected
    site.connect("stranger", "198.19.254.200")
    assert network.open_ports("/run/netns/stranger") == set()
    assert example.plan() == {}


def test_cores_on_aws_count_the_spans_of_edges_in_both_clouds(site, archives):
    Deployment.running(site, archives, "aws-gcp", {"eu-central-1": 1, "us-central1": 1}).assert_secrets_are_safe()


@pytest.mark.long(minutes=4)
def test_on_google_cloud_a_revoked_operator_key_and_a_lost_disk_are_replaced(site, archives):
    deployment = Deployment.running(site, archives, "gcp", {"us-central1": 1})
    revoked = deployment.operator["key"]
    site.machines["core-2"].sh("tributary ctl key recover")
    eventually(lambda: deployment.operator_secret()["key"] != revoked, every=2)
    deployment.operator = deployment.operator_secret()

    # The edge rejoins under its name, and queries stop waiting for the lost disk.
    [name], [before] = deployment.names("edge"), deployment.ctl("edge", "list")
    deployment.replace(deployment.described[name].disk_resource)
    send_and_await(deployment.clients("edge"), deployment.clients("core")[0], "new-disk")
    eventually(lambda: [one["id"] == before["id"] for one in deployment.ctl("edge", "list")] == [False], 300, every=2)
    deployment.assert_secrets_are_safe()


@pytest.mark.long(minutes=12)
def test_counts_are_exact_while_machines_are_upgraded_and_replaced(site, archives, haproxy):
    deployment = Deployment.running(site, archives, "aws-gcp", {"eu-central-1": 2, "us-central1": 1})
    assert deployment.roll_out(edge_config="edge: { grace: 1s }\n") == deployment.names("edge")

    first, second = (one.address for name, one in deployment.described.items() if "edge" in name and one.cloud == "aws")
    config = re.sub(".*edge-3.*", "", (ROOT / "deploy/balancers/haproxy.cfg").read_text())
    config = write_file(site.folder, "haproxy.cfg", config.replace("10.0.0.11", first).replace("10.0.0.12", second))
    site.enter_context(processes.background([haproxy, "-f", config], site.folder / "haproxy.log"))
    eventually(lambda: ports.OTLP_HTTP in ports.taken())
    balancer = tls_client("127.0.0.1", deployment.key, deployment.operator["ca"])
    exporters = site.enter_context(Exporters(site.folder))
    for protocol in ("grpc", "http"):
        exporters.add_sdk("python", protocol, balancer, key=deployment.key, ca_file=deployment.ca_file)
        exporters.add_collector(protocol, balancer, deployment.ca_file, bearertokenauth={"token": deployment.key})

    assert deployment.roll_out(archive=archives.next()) == deployment.names("")
    # Only one core tries a bad archive, and only once.
    assert deployment.roll_out(fails=True, archive=archives.truncated()) == []
    assert len(deployment.roll_out(fails=True, archive=archives.failing())) == 1
    assert deployment.roll_out(archive=archives.next()) == []
    assert sum(len(node["failures"]) for node in deployment.ctl("upgrade", "status")["nodes"]) == 2

    for resource, keeps_id in (("instance_resource", True), ("disk_resource", False)):
        before = deployment.ctl("status")
        deployment.replace(getattr(deployment.described["core-1"], resource))
        eventually(lambda: "runs release" in site.machines["core-1"].log(), PATIENCE_SECONDS, every=1)
        after = deployment.ctl("status", "--wait")
        assert after["cluster"] == before["cluster"] and len(after["cores"]) == 3
        assert (after["node"] == before["node"]) == keeps_id
    assert_all_counted(exporters, [balancer], deployment.clients("core"))
    deployment.assert_secrets_are_safe()


class Deployment:
    """Applies an example and boots its machines. No firewall applies to the addresses in `exempt`."""

    def __init__(self, site, archives, name, exempt, **variables):
        self.site, self.archives, self.described, self.disks = site, archives, {}, {}
        clouds = site.enter_context(stand_ins.Clouds(site.folder))
        self.example = stand_ins.Example(clouds, name, site.folder, archive=archives.first, **variables)
        self.example.apply()
        self.apis, self.network = CloudApis(site, clouds, self.example), Network(site, self.example, exempt)
        self.boot()

    @classmethod
    def running(cls, site, archives, name, edges):
        """Also waits until a span of each region can be queried. The test itself reaches every port."""
        regions = {at: {"count": edges[at]} for at in edges}
        self = cls(site, archives, name, [GATEWAY], edge_regions=regions)
        self.operator = eventually(self.operator_secret, PATIENCE_SECONDS, every=2)
        self.ca_file = write_file(site.folder, "ca.pem", self.operator["ca"])
        self.key = self.ctl("key", "create", "all", "--tenant", "default", "--scope", "write,read")["key"]
        answer = send_and_await(self.clients("edge"), self.clients("core")[-1], "first")
        assert {dict(labels)["region"] for labels in answer} == set(regions)
        eventually(lambda: len(self.ctl("status", "--wait")["cores"]) == 3)
        return self

    def boot(self):
        """Boots each machine that Terraform has created or replaced."""
        new = []
        for name, wanted in self.example.machines().items():
            if name in self.described:
                if self.described[name].instance_id == wanted.instance_id:
                    continue
                self.site.machines[name].shut_down()
                self.site.machines[name].destroy()
            if wanted.disk_id not in self.disks:
                self.disks[wanted.disk_id] = self.site.disk()
            files, disk = self.apis.files(name) | {"/boot-script": wanted.boot_script}, self.disks[wanted.disk_id]
            machine = Machine(self.site, name, wanted.address, "cloud", files, (disk, wanted.disk))
            self.apis.give_identity(machine, wanted)
            self.described[name] = wanted
            new.append(machine)
        self.network.update(self.described)
        for machine in new:
            machine.boot()

    def replace(self, resource):
        self.example.apply(replace=[resource])
        self.boot()

    def operator_secret(self):
        return next((value for name, value in self.apis.secrets(self.example).items() if "operator" in name), None)

    def names(self, role):
        return sorted(name for name in self.described if name.startswith(role))

    def clients(self, role):
        return [tls_client(self.described[name].address, self.key, self.operator["ca"]) for name in self.names(role)]

    def tributary(self, *words, fails=False):
        environment = {"TRIBUTARY_KEY": self.operator["key"], "TRIBUTARY_CA": self.ca_file}
        environment["TRIBUTARY_ADDRESS"] = f"{self.described['core-1'].address}:{ports.ADMIN}"
        return run([self.archives.program, *words], fails, env=environment, timeout=900).stdout

    def ctl(self, *words):
        return json.loads(self.tributary("ctl", *words, "-o", "json"))

    def roll_out(self, fails=False, **variables):
        """Applies, waits with the command of the output `upgrade_status`, and returns the nodes that have restarted."""
        before = {name: machine.process_id() for name, machine in self.site.machines.items()}
        self.example.apply(**variables)
        self.tributary(*shlex.split(self.example.outputs()["upgrade_status"])[1:], fails=fails)
        for machine in self.site.machines.values():
            machine.sh("systemctl start tributary-follow", fails=None)  # as its timer would
        self.ctl("status", "--wait")
        return [name for name in self.names("") if self.site.machines[name].process_id() != before[name]]

    def assert_secrets_are_safe(self):
        """The policies allow all that machines need, no secret is in the state or a log, and edges cannot read them."""
        assert not self.apis.refused
        texts = [json.dumps(self.example.state())]
        texts += [machine.sh("journalctl --no-pager; ps axww") for machine in self.site.machines.values()]
        for secret in self.apis.secrets(self.example).values():
            values = [value.rpartition(".")[2] for value in secret.values() if "BEGIN" not in value]
            assert not [value for value in values for text in texts if value in text]

        def python(name, statement, **options):
            script = f"""cd /opt/tributary/good/cloud && python3 -B -c "import json, follow, secret_store
machine = json.load(open('/etc/tributary/machine.json'))
settings = json.loads(follow.CLOUDS[machine['cloud']].read_object(machine, 'settings.json'))
{statement}" """
            return self.site.machines[name].sh(script, **options)

        operator = python("core-1", "print(settings['operator_key']['id'])")
        for name in self.names("edge"):
            read = f"secret_store.read(settings['machines'][machine['name']]['tokens'] | dict(id='{operator}'))"
            assert "403" in python(name, read, fails=True)
