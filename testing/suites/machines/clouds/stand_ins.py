"""Applies an example with the real Terraform and the real providers, against stand-ins for both clouds.

AWS is moto, where machines can use S3, STS and Secrets Manager. Its public addresses are in 198.18.0.0/16.
Google is `google_server.py` for Terraform, and `google_apis.py` for machines. Its public addresses are in
198.19.0.0/16.
"""

import base64
import contextlib
import dataclasses
import http.client
import json
import re
import shutil
from pathlib import Path

import botocore.session

from testing.harness import ports, processes, tools, write_file
from testing.harness.client import Client
from testing.harness.waiting import eventually
from testing.suites.machines.clouds.google_server import GoogleServer
from testing.suites.terraform import module

PROJECT = "example-project"


def install():
    """Installs Terraform, the providers and moto. Returns the path of a Python that has moto."""
    module.install()
    return tools.venv("moto", ["moto[server]==5.2.7"]) / "python"


@dataclasses.dataclass
class MachineDescription:
    cloud: str  # "aws" or "gcp"
    region: str
    address: str  # the public one, if it has one
    boot_script: str  # as read back from the instance
    disk: str  # the path of the data disk on the machine
    disk_id: str  # changes when the disk is replaced
    instance_id: str  # changes when the machine is replaced
    identity: str  # the ARN of the role, or the email of the service account
    identity_id: str  # the name of the role, or the numeric id of the service account
    instance_resource: str  # for `replace`
    disk_resource: str


@dataclasses.dataclass
class Answer:
    body: bytes
    status: int = 200
    headers: dict = dataclasses.field(default_factory=dict)


class Clouds(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.folder, self.states = directory, []
        self.moto, self.session = Client(ports.free_offset()), botocore.session.get_session()
        port = str(self.moto.port(ports.API))
        self.url, self.google = f"http://127.0.0.1:{port}", self.enter_context(GoogleServer())
        self.callback(self.google.shutdown)
        self.lost_regions = self.google.lost_regions
        command = [install(), "-B", Path(__file__).with_name("aws_server.py"), "127.0.0.1", port]
        settings = {"MOTO_PORT": port}
        self.enter_context(processes.background(command, directory / "moto.log", env=settings))
        eventually(lambda: self.moto.is_up("/moto-api/data.json"))

    def environment(self):
        """The variables that lead Terraform's providers to the stand-ins."""
        return self.google.environment() | {
            "AWS_ENDPOINT_URL": self.url,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_EC2_METADATA_DISABLED": "true",
            # For a bucket's tags, the provider puts the account in front of the host name, so moto acts as a proxy.
            "HTTP_PROXY": self.url,
            "AWS_ENDPOINT_URL_S3_CONTROL": "http://s3-control.us-east-1.amazonaws.com",
            "NO_PROXY": self.url.removeprefix("http://"),
        }

    def aws(self, service, region):
        """A botocore client of one service."""
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        return self.session.create_client(service, region, endpoint_url=self.url, **keys)

    def ask_moto(self, service, method, path, headers, body):
        """moto finds the service in the signature, which it does not check."""
        signature = f"AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/{service}/aws4_request, Signature=0"
        headers = {"Authorization": signature} | {name.title(): value for name, value in headers.items()}
        with contextlib.closing(http.client.HTTPConnection(self.url.removeprefix("http://"))) as connection:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return Answer(answer.read(), answer.status, {name.title(): value for name, value in answer.getheaders()})

    def all(self, kind, **wanted):
        """The resources of this kind in all states that have the wanted attributes."""
        found = [one for state in self.states for at, one in state.resources().items() if f".{kind}." in at]
        return [one for one in found if wanted.items() <= one.items()]

    def lose_region(self, region):
        """From now on, the APIs of both clouds fail for this region."""
        self.lost_regions.add(region)
        assert self.moto.is_up(f"/stand-in/lose-region?region={region}")

    def recover_region(self, region):
        self.lost_regions.remove(region)
        assert self.moto.is_up("/stand-in/lose-region")

    def publish_aws_image(self, region):
        assert self.moto.is_up(f"/stand-in/publish-image?region={region}")


class State(module.Module):
    """A root module with a state of its own. Keyword arguments are its variables."""

    def __init__(self, clouds, folder, **variables):
        super().__init__(folder, **clouds.environment())
        self.clouds, self.variables = clouds, variables
        clouds.states.append(self)
        self.terraform("get")

    @classmethod
    def example(cls, clouds, name, **variables):
        """A working copy of one of terraform/examples."""
        folder = module.copy_tree(clouds.folder / f"state-{len(clouds.states)}") / "examples" / name
        declared = re.findall(r'variable "(\w+)"', "".join(path.read_text() for path in folder.glob("*.tf")))
        usual = {"project": PROJECT, "allowed_cidrs": {"office": "203.0.113.0/24"}}
        return cls(clouds, folder, **{name: usual[name] for name in usual if name in declared} | variables)

    @classmethod
    def network(cls, clouds, cloud, region, **variables):
        """Applies the private network of a platform team."""
        folder = shutil.copytree(Path(__file__).parent / "networks" / cloud, clouds.folder / f"network-{cloud}")
        self = cls(clouds, folder, region=region, **variables)
        self.apply()
        return self

    def edit(self, module, **arguments):
        """Changes arguments of a module, as a user would in main.tf."""
        path = self.folder / f"{module}_override.tf.json"
        earlier = json.loads(path.read_text())["module"][module] if path.exists() else {}
        path.write_text(json.dumps({"module": {module: earlier | arguments}}))
        return self

    def apply(self, replace=(), **variables):
        self.variables.update(variables)
        return self.terraform("apply", "-auto-approve", *self.options(replace, {}))

    def destroy(self):
        return self.terraform("destroy", "-auto-approve", *self.options((), {}))

    def destroy_lost(self, region):
        """Destroys what forget-region.sh has taken out of this state."""
        folder = self.folder / f"lost-{region}"
        module.Module(folder, **self.clouds.environment()).terraform("destroy", "-auto-approve", "-parallelism=30")
        assert not json.loads((folder / "terraform.tfstate").read_text())["resources"]

    def plan(self, replace=(), **variables):
        """Returns {address: "create" | "update" | "delete" | "replace"}. The variables hold for this plan only."""
        self.terraform("plan", "-out=plan", *self.options(replace, variables))
        changes = json.loads(self.terraform("show", "-json", "plan")).get("resource_changes", [])
        actions = {change["address"]: change["change"]["actions"] for change in changes}
        return {
            address: "replace" if len(action) == 2 else action[0]
            for address, action in actions.items()
            if action[0] not in ("no-op", "read")
        }

    def options(self, replace, variables):
        write_file(self.folder, "terraform.tfvars.json", self.variables | variables)
        return ["-parallelism=30", *(f"-replace={address}" for address in replace)]

    def state(self):
        path = self.folder / "terraform.tfstate"
        return json.loads(path.read_text()) if path.exists() else {"resources": []}

    def outputs(self):
        return {name: output["value"] for name, output in self.state()["outputs"].items()}

    def resources(self):
        """{address: attributes} of all that Terraform manages."""
        found = {}
        for resource in self.state()["resources"]:
            for one in resource["instances"] if resource["mode"] == "managed" else ():
                index = f"[{json.dumps(one['index_key'])}]" if "index_key" in one else ""
                found[f"{resource.get('module', '')}.{resource['type']}.{resource['name']}{index}"] = one["attributes"]
        return found

    def machines(self):
        """{node name: MachineDescription}"""
        resources, machines = self.resources(), {}
        for address, instance in resources.items():
            if found := re.fullmatch(r'(.*)\.(aws|google_compute)_instance\.this\["(.*)"\]', address):
                parent, kind, name = found.groups()
                describe = self.aws_machine if kind == "aws" else self.google_machine
                parents = parent.replace(".instances", ".region"), parent.partition(".instances")[0] + ".release"
                machines[name] = describe(resources, *parents, name, instance, address)
        return machines

    def aws_machine(self, resources, region, release, name, instance, address):
        disk = f'{region}.aws_ebs_volume.data["{name}"]'
        volume, role = resources[disk]["id"], resources[f"{release}.aws_iam_role.this"]
        ec2 = self.clouds.aws("ec2", instance["region"])
        script = ec2.describe_instance_attribute(InstanceId=instance["id"], Attribute="userData")["UserData"]["Value"]
        public = resources.get(f'{region}.aws_eip.this["{name}"]', {}).get("public_ip")
        place = instance["region"], public or resources[f'{region}.aws_network_interface.this["{name}"]']["private_ip"]
        device = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume.replace('-', '')}"
        ids = volume, instance["id"], role["arn"], role["name"]
        return MachineDescription("aws", *place, base64.b64decode(script).decode(), device, *ids, address, disk)

    def google_machine(self, resources, region, release, name, instance, address):
        disk = f'{region}.google_compute_disk.data["{name}"]'
        account, [interface] = resources[f"{release}.google_service_account.this"], instance["network_interface"]
        public = [config["nat_ip"] for config in interface["access_config"]]
        place = instance["zone"][:-2], (*public, interface["network_ip"])[0]
        device = f"/dev/disk/by-id/google-{instance['attached_disk'][0]['device_name']}"
        ids = resources[disk]["disk_id"], instance["instance_id"], account["email"], account["unique_id"]
        return MachineDescription("gcp", *place, instance["metadata"]["startup-script"], device, *ids, address, disk)
