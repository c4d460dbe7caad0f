"""Terraform states whose machines run the boot scripts that Terraform has rendered."""

import json

from testing.harness import ports, write_file
from testing.harness.server import ctl_successes
from testing.harness.waiting import eventually
from testing.suites.machines.clouds.apis import CloudApis
from testing.suites.machines.clouds.network import Network
from testing.suites.machines.clouds.stand_ins import Clouds, State
from testing.suites.machines.machine import (
    GATEWAY,
    METADATA,
    PATIENCE_SECONDS,
    Machine,
    run,
    send_and_await,
    tls_client,
)

OPERATOR = {"operator": f"{GATEWAY}/32"}


class Deployment:
    """No firewall applies to the addresses in `exempt`."""

    def __init__(self, site, archives, exempt=()):
        self.site, self.archives, self.described, self.disks = site, archives, {}, {}
        self.clouds = site.enter_context(Clouds(site.folder))
        self.apis, self.network = CloudApis(site, self.clouds), Network(site, self.clouds, exempt)

    def example(self, name, **variables):
        return State.example(self.clouds, name, **{"archive": self.archives.first} | variables)

    def apply(self, state, replace=(), **variables):
        state.apply(replace, **variables)
        self.follow_states()

    def destroy(self, state):
        """The machines stop first, as they do in a cloud, since all else depends on them."""
        for name in sorted(state.machines()):
            self.site.machines[name].shut_down()
        state.destroy()
        self.follow_states()

    def lose_region(self, region):
        """Cuts the power of its machines, and switches off its APIs."""
        self.clouds.lose_region(region)
        for name in [name for name, described in self.described.items() if described.region == region]:
            self.site.machines[name].destroy()
            del self.described[name]

    def follow_states(self):
        """Removes the machines that Terraform has deleted, and boots those that it has created."""
        wanted, new = {name: one for state in self.clouds.states for name, one in state.machines().items()}, []
        for name, described in self.described.items():
            if name not in wanted or wanted[name].instance_id != described.instance_id:
                self.site.machines[name].shut_down()
                self.site.machines[name].destroy()
        for name in wanted.keys() - self.site.machines.keys():
            one = wanted[name]
            if one.disk_id not in self.disks:
                self.disks[one.disk_id] = self.site.disk()
            files = self.apis.files(name) | {"/boot-script": one.boot_script}
            new.append(Machine(self.site, name, one.address, "cloud", files, (self.disks[one.disk_id], one.disk)))
            self.apis.give_identity(new[-1], one)
        self.described = wanted
        self.network.update(wanted)
        for machine in new:
            machine.boot()

    def connect(self, cores):
        """Waits until all cores of the state `cores` are healthy, and keeps the operator key and an API key."""
        secret = cores.outputs()["operator_secret_id"]
        self.operator = json.loads(eventually(lambda: self.apis.secrets().get(secret), PATIENCE_SECONDS, every=2))
        self.ca_file = write_file(self.site.folder, "ca.pem", self.operator["ca"])
        eventually(lambda: len(self.ctl("status")["cores"]) == len(self.names("core")), PATIENCE_SECONDS, every=2)
        self.ctl("status", "--wait")
        if not hasattr(self, "key"):
            self.key = self.ctl("key", "create", "all", "--tenant", "default", "--scope", "write,read")["key"]

    def names(self, role):
        return sorted(name for name in self.described if name.startswith(role))

    def machines(self, role):
        return [self.site.machines[name] for name in self.names(role)]

    def client(self, host):
        """A client of a load balancer's host or URL, or of a machine's address."""
        host = host.removeprefix("https://").partition(":")[0]
        return tls_client(self.network.balancers.get(host, host), self.key, self.operator["ca"])

    def clients(self, role):
        return [self.client(machine.address) for machine in self.machines(role)]

    def regions_with_spans(self, endpoints, cores, span_name):
        """Sends a span to each of these load balancers, and returns the regions that a query finds."""
        edges = [self.client(endpoint["http"]) for endpoint in endpoints]
        answer = send_and_await(edges, self.client(cores.outputs()["query_url"]), span_name)
        return {dict(labels)["region"] for labels in answer}

    def tributary(self, *words, fails=False, core=0):
        environment = {"TRIBUTARY_API_KEY": self.operator["key"], "TRIBUTARY_CA_FILE": self.ca_file}
        environment["TRIBUTARY_ADDRESS"] = f"{self.machines('core')[core].address}:{ports.ADMIN}"
        options = {"env": environment, "timeout": 900, "successes": ctl_successes(words)}
        return run([self.archives.program, *words], fails, **options).stdout

    def ctl(self, *words, core=0):
        return json.loads(self.tributary("ctl", *words, "-o", "json", core=core))

    def assert_settled_and_safe(self):
        """Plans are empty, policies allow what machines need, and no secret is in a state, a log or an edge's reach."""
        assert list(filter(None, (state.plan() for state in self.clouds.states if state.machines()))) == []
        assert not self.apis.refused
        texts = [json.dumps(state.state()) for state in self.clouds.states]
        texts += [machine.sh("journalctl --no-pager; ps axww", fails=None) for machine in self.machines("")]
        secrets = self.apis.secrets()
        for secret in secrets.values():
            values = json.loads(secret).values() if secret.startswith("{") else [secret]
            values = [value.rpartition(".")[2] for value in values if "BEGIN" not in value]
            assert not [value for value in values for text in texts if value in text]
        for edge in self.machines("edge"):
            for secret in (id for id in secrets if not any(part in id for part in ("edge-token", "tls"))):
                script = f"""cd /opt/tributary/good/cloud && python3 -B -c "import json, follow, secret_store
machine = json.load(open('/etc/tributary/machine.json'))
settings = json.loads(follow.CLOUDS[machine['cloud']].read_object(machine, 'settings.json'))
secret_store.SecretStore(settings['access']).read_text('{secret}')" """
                assert "403" in edge.sh(script, fails=True)
            # The stand-in for the metadata service of AWS listens on the machine itself, where no route applies.
            if self.described[edge.name].cloud == "aws":
                continue
            ask = f"curl --silent --show-error --max-time 5 http://{METADATA}/"
            edge.sh(ask)
            for option in ("", " --interface eth0"):
                assert "connect" in edge.sh(ask + option, user="tributary", fails=True).lower()
        self.apis.refused.clear()
