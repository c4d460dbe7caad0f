"""The examples of Terraform, with machines that run the boot scripts which it has rendered."""
import json
import os
import re
import shlex
import subprocess
import time

import install
import lib
import nodes
import stand_in
from archives import ROOT
from cloud_apis import CloudApis
from load import verdicts
from machine import Machine
from senders import HERE, Collector, Sdk
from watch import Watch


class Deployment:
    """An applied example. Its machines are made anew whenever Terraform has replaced them."""

    def __init__(self, site, archives, name, regions):
        self.site, self.archives, self.described, self.disks = site, archives, {}, {}
        self.clouds = site.enter_context(stand_in.Clouds())
        self.example = stand_in.Example(self.clouds, name, site.folder, archive=archives.first, edge_regions=regions)
        self.example.apply()
        self.apis = CloudApis(site, self.clouds, self.example)

    def boot(self):
        for name, wanted in self.example.machines().items():
            if name in self.described and self.described[name].instance_id == wanted.instance_id:
                continue
            if name in self.described:
                self.site.machines[name].shut_down()
                self.site.machines[name].destroy()
            if wanted.disk_id not in self.disks:
                self.disks[wanted.disk_id] = self.site.disk()
            files = self.apis.files(name) | {"/boot-script": wanted.boot_script}
            machine = Machine(self.site, name, wanted.address, "cloud", files, (self.disks[wanted.disk_id], wanted.disk))
            self.apis.give_identity(machine, wanted)
            machine.boot()
            self.described[name] = wanted

    def await_first_spans(self):
        """Does what an operator does, with the key from the secret store."""
        first = self.site.machines["core-1"]
        lib.eventually(300, lambda: "has new tokens for edge" in first.log() or None, every=2)
        self.operator = lib.eventually(60, self.operator_secret, every=1)
        self.authority_file = os.path.join(self.site.folder, "ca.pem")
        with open(self.authority_file, "w") as file:
            file.write(self.operator["ca"])
        self.key = self.ctl("key", "create", "all", "--tenant", "default", "--scope", "write,read")["key"]
        self.cores, self.edges = (self.clients(role, self.key) for role in ("core", "edge"))
        return nodes.send_and_await(self.edges, self.cores[-1], "first")

    def operator_secret(self):
        try:
            return next(value for name, value in self.apis.secrets(self.example).items() if "operator" in name)
        except subprocess.CalledProcessError:
            return None

    def clients(self, role, key):
        return [nodes.client(name, one.address, key, self.operator["ca"]) for name, one in sorted(self.described.items()) if name.startswith(role)]

    def run(self, *words, core="core-1"):
        environment = {"TRIBUTARY_KEY": self.operator["key"], "TRIBUTARY_CA": self.authority_file, "TRIBUTARY_ADDRESS": f"{self.described[core].address}:7444"}
        return subprocess.run([self.archives.program, *words], env=environment, capture_output=True, text=True, timeout=900)

    def ctl(self, *words, core="core-1"):
        done = self.run("ctl", *words, "-o", "json", core=core)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def roll_out(self, **variables):
        """Applies, and runs the command of the output `upgrade_status`."""
        self.example.apply(**variables)
        began = time.monotonic()
        return self.run(*shlex.split(self.example.outputs()["upgrade_status"])[1:]), time.monotonic() - began

    def process_ids(self):
        return {name: machine.process_id() for name, machine in self.site.machines.items()}


def start(report, site, archives, name, regions):
    deployment = Deployment(site, archives, name, regions)
    with report.check("from machines with nothing to the spans of all regions") as note:
        began = time.monotonic()
        deployment.boot()
        answer = deployment.await_first_spans()
        assert {dict(labels)["region"] for labels in answer} == set(regions), answer
        answered = time.monotonic() - began
        assert len(deployment.ctl("status", "--wait")["cores"]) == 3
        note.say(f"answered after {answered:.0f} s, three replicas of all shards after {time.monotonic() - began:.0f} s")
    return deployment


def check_secrets(report, deployment):
    with report.check("the policies allow each request of a machine, and no secret is in the state or in a log") as note:
        assert not deployment.apis.refused, deployment.apis.refused
        values = [value.rpartition(".")[2] for secret in deployment.apis.secrets(deployment.example).values() for value in secret.values() if "BEGIN" not in value]
        texts = [json.dumps(deployment.example.state()), *(machine.sh("journalctl --no-pager; ps axww").stdout for machine in deployment.site.machines.values())]
        assert not [value for value in values for text in texts if value in text]
        note.say(f"{deployment.apis.allowed} checks, {len(values)} secrets")
    with report.check("an edge cannot read the secrets of the cores"):
        script = "import json, follow, secret_store\ns = json.loads(follow.CLOUDS[m['cloud']].read_object(m, 'settings.json'))"
        read_settings = f"cd /opt/tributary/good/cloud && python3 -B -c \"import json; m = json.load(open('/etc/tributary/machine.json'))\n{script}\n"
        operator = deployment.site.machines["core-1"].sh(read_settings + "print(s['operator_key']['id'])\"").stdout.strip()
        for edge in deployment.edges:
            read_secret = f"secret_store.read(s['machines'][m['name']]['tokens'] | dict(id='{operator}'))\""
            assert "403" in deployment.site.machines[edge.name].sh(read_settings + read_secret, check=False).stdout


def on_google(report, site, archives):
    deployment = start(report, site, archives, "gcp", {"us-central1": {"count": 1}})
    with report.check("the first core publishes a new operator key when the old one is revoked"):
        earlier = deployment.operator["key"]
        deployment.site.machines["core-2"].sh("tributary ctl key recover")
        lib.eventually(90, lambda: deployment.operator_secret()["key"] != earlier or None, every=2)
        deployment.operator = deployment.operator_secret()
        deployment.ctl("status")
    with report.check("an edge with a new disk takes its earlier place, and queries stop waiting for the lost disk") as note:
        [edge], began = deployment.edges, time.monotonic()
        [before] = deployment.ctl("edge", "list")
        deployment.example.apply(replace=[deployment.described[edge.name].disk_resource])
        deployment.boot()
        nodes.send_and_await([edge], deployment.cores[0], "new-disk")
        lib.eventually(180, lambda: [one["id"] == before["id"] for one in deployment.ctl("edge", "list")] == [False] or None, every=2)
        note.say(f"after {time.monotonic() - began:.0f} s")
    check_secrets(report, deployment)


def on_both(report, site, archives):
    deployment = start(report, site, archives, "aws-gcp", {"eu-central-1": {"count": 2}, "us-central1": {"count": 1}})
    with report.check("a new configuration of the edges restarts only them") as note:
        before = deployment.process_ids()
        # With windows of a second, no pause of the cores can hide between two flushes.
        done, seconds = deployment.roll_out(edge_config="edge: { window: 1s, grace: 0s }\n")
        assert done.returncode == 0, done.stderr
        assert {name for name, id in deployment.process_ids().items() if id != before[name]} == {edge.name for edge in deployment.edges}
        note.say(f"{seconds:.0f} s")
    balancer, load = start_load(deployment)
    observer = deployment.ctl("key", "create", "observer", "--operator", "--read-only")["key"]
    watch = site.enter_context(Watch(balancer, deployment.cores, deployment.clients("edge", observer)))
    check_upgrades(report, deployment, watch)
    check_replacements(report, deployment, watch)
    with report.check("each core has exactly what the Collectors and the SDKs have sent"):
        assert not verdicts(load, [balancer], deployment.cores) and not watch.falls, watch.falls
    check_secrets(report, deployment)


def start_load(deployment):
    """Collectors and SDKs send to the two edges on AWS, through the example for HAProxy."""
    site, addresses = deployment.site, [edge.host for edge in deployment.edges if deployment.described[edge.name].cloud == "aws"]
    with open(os.path.join(ROOT, "deploy", "balancers", "haproxy.cfg")) as example, open(f"{site.folder}/haproxy.cfg", "w") as config:
        config.write(re.sub(".*edge-3.*", "", example.read()).replace("10.0.0.11", addresses[0]).replace("10.0.0.12", addresses[1]))
    proxy = subprocess.Popen(["haproxy", "-f", config.name], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    site.callback(proxy.kill)
    lib.eventually(10, lambda: not lib.can_bind(lib.OTLP_HTTP) or None)
    version, python = install.python()
    load = [Sdk("Python SDK", protocol, version, [python, os.path.join(HERE, "sdk.py"), protocol], 100) for protocol in ("grpc", "http")]
    for sdk in load:
        sdk.scheme, sdk.settings = "https", {"OTEL_EXPORTER_OTLP_HEADERS": f"x-api-key={deployment.key}", "OTEL_EXPORTER_OTLP_CERTIFICATE": deployment.authority_file}
    for protocol in ("grpc", "http"):
        load.append(Collector(protocol, *install.collector(), 5, 60))
        load[-1].authority, load[-1].extensions = deployment.authority_file, {"bearertokenauth": {"token": deployment.key}}
    for client in load:
        site.callback(client.stop)
        client.start({port: port for port in (lib.OTLP_GRPC, lib.OTLP_HTTP)}, site.folder)
    return nodes.client("balancer", "127.0.0.1", deployment.key, deployment.operator["ca"]), load


def check_upgrades(report, deployment, watch):
    with report.check("nothing happens for 30 s") as note, watch.during(note):
        time.sleep(30)
    good = deployment.archives.next()
    with report.check("a new archive reaches all machines") as note, watch.during(note):
        before = deployment.process_ids()
        done, seconds = deployment.roll_out(archive=good)
        print(done.stderr + done.stdout)
        assert done.returncode == 0 and all(id != before[name] for name, id in deployment.process_ids().items())
        note.say(f"{seconds:.0f} s")
    for kind, stopped in (("truncated", 0), ("failing", 1)):
        with report.check(f"one core tries an archive with a {kind} binary, and {stopped} nodes stop") as note, watch.during(note):
            before = deployment.process_ids()
            done, seconds = deployment.roll_out(archive=getattr(deployment.archives, kind)())
            print(done.stderr + done.stdout)
            assert done.returncode == 1
            for machine in deployment.site.machines.values():
                machine.sh("systemctl start tributary-follow; true")  # as its timer would
            changed = [name for name, id in deployment.process_ids().items() if id != before[name]]
            assert len(changed) == stopped, changed
            deployment.ctl("status", "--wait")
            note.say(f"known after {seconds:.0f} s")
    with report.check("each of these archives was tried once, and publishing the good one again restarts nothing"):
        before = deployment.process_ids()
        assert deployment.roll_out(archive=good)[0].returncode == 0 and deployment.process_ids() == before
        assert sum(len(node["failures"]) for node in deployment.ctl("upgrade", "status")["nodes"]) == 2


def check_replacements(report, deployment, watch):
    for what, resource, keeps_id in (("with its disk", "instance_resource", True), ("without its disk", "disk_resource", False)):
        with report.check(f"the first core's machine is replaced {what}") as note, watch.during(note):
            before = deployment.ctl("status")
            deployment.example.apply(replace=[getattr(deployment.described["core-1"], resource)])
            began = time.monotonic()
            deployment.boot()
            lib.eventually(300, lambda: "runs release" in deployment.site.machines["core-1"].log() or None, every=1)
            after = deployment.ctl("status", "--wait")
            assert (after["cluster"], after["node"] == before["node"], len(after["cores"])) == (before["cluster"], keeps_id, 3), after["cores"]
            note.say(f"all is well after {time.monotonic() - began:.0f} s")
