"""Applies an example with the real Terraform and the real providers, against stand-ins for both clouds.

    stand_in.install()                                  # needs a network the first time; nothing below does
    with stand_in.Clouds(host="127.0.0.1", port=15000) as clouds:
        example = stand_in.Example(clouds, "aws-gcp", folder, archive=path)
        example.apply()
        example.machines(), example.outputs(), clouds.google_objects(), clouds.google_secrets()
        example.apply(archive=other)                    # variables are remembered
        example.apply(replace=[example.machines()["core-1"].instance_resource])

AWS is moto at host:port, where machines can use S3, STS and Secrets Manager. Its public addresses are in 198.18.0.0/16.
Google is `google_server.py`, which only Terraform talks to. Its public addresses are in 198.19.0.0/16.
"""
import base64
import dataclasses
import json
import os
import re
import socket
import subprocess
import time
import urllib.request

import programs
from google_server import GoogleServer
from programs import tools

PROJECT = "example-project"


def install():
    """Installs Terraform, the providers and moto. Returns the path of a Python that has moto and boto3."""
    programs.install()
    return os.path.join(tools.venv("moto", ["moto[server]==5.2.7"]), "python")


@dataclasses.dataclass
class Machine:
    name: str
    cloud: str  # "aws" or "gcp"
    region: str
    address: str  # the public one
    boot_script: str  # as read back from the instance
    disk: str  # the path of the data disk on the machine
    disk_id: str  # changes when the disk is replaced
    instance_id: str  # changes when the machine is replaced
    identity: str  # the ARN of the role, or the email of the service account
    identity_id: str  # the name of the role, or the numeric id of the service account
    instance_resource: str  # for `replace`
    disk_resource: str


class Clouds:
    def __init__(self, host="127.0.0.1", port=15000):
        self.url = f"http://{host}:{port}"
        self.python = install()
        self.google = GoogleServer()
        settings = {"MOTO_IAM_LOAD_MANAGED_POLICIES": "true", "MOTO_PORT": str(port), "PYTHONDONTWRITEBYTECODE": "1"}
        self.moto = subprocess.Popen([self.python, os.path.join(programs.HERE, "aws_server.py"), host, str(port)], env=settings)
        while True:
            try:
                socket.create_connection((host, port)).close()
                return
            except ConnectionRefusedError:
                if self.moto.poll() is not None:
                    raise RuntimeError(f"moto did not start at {self.url}") from None
                time.sleep(0.2)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.moto.kill()
        self.moto.wait()
        self.google.shutdown()
        self.google.server_close()

    def environment(self):
        """The variables that lead Terraform's providers and boto3 to the stand-ins."""
        return self.google.environment() | {
            "AWS_ENDPOINT_URL": self.url, "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true",
            # For a bucket's tags, the provider puts the account in front of the host name. So that request goes to moto as a proxy.
            "HTTP_PROXY": self.url, "AWS_ENDPOINT_URL_S3_CONTROL": "http://s3-control.us-east-1.amazonaws.com",
            "NO_PROXY": self.url.removeprefix("http://"),
        }

    def aws(self, *calls):
        """Makes calls of boto3, each (service, region, method, arguments), and returns their answers as JSON."""
        script = (
            "import boto3, json, sys\n"
            "print(json.dumps([getattr(boto3.client(s, r), m)(**a) for s, r, m, a in json.load(sys.stdin)], default=str))"
        )
        return json.loads(subprocess.check_output([self.python, "-c", script], input=json.dumps(calls).encode(), env=self.environment()))

    def request(self, path):
        """Asks moto for a path without credentials."""
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.url + path) as answer:
            return answer.read()

    def google_objects(self):
        """{bucket: {"objects": {name: bytes}, "readers": {email}}}"""
        with self.google.lock:
            return {
                bucket["name"]: {
                    "objects": {name: self.google.contents[f"{path}/o/{name}"] for name in (one["name"] for one in self.google.below(f"{path}/o"))},
                    "readers": self.members(path, "roles/storage.legacyObjectReader"),
                }
                for path, bucket in self.google.resources.items() if re.fullmatch("/storage/v1/b/[^/]+", path)
            }

    def google_secrets(self):
        """{"projects/P/secrets/NAME": {"readers": {email}, "writers": {email}}}"""
        with self.google.lock:
            return {
                secret["name"]: {
                    "readers": self.members(path, "roles/secretmanager.secretAccessor"),
                    "writers": self.members(path, "roles/secretmanager.secretVersionManager"),
                }
                for path, secret in self.google.resources.items() if path.startswith("/secrets/")
            }

    def members(self, path, role):
        bindings = self.google.policies.get(path, {}).get("bindings", [])
        return {member.removeprefix("serviceAccount:") for binding in bindings if binding["role"] == role for member in binding["members"]}


class Example(programs.Module):
    """One of terraform/examples in a working copy below `folder`. Keyword arguments are its variables."""

    def __init__(self, clouds, name, folder, **variables):
        super().__init__(os.path.join(programs.copy_tree(folder), "examples", name), clouds.environment())
        self.clouds = clouds
        self.variables = {"allowed_cidrs": ["203.0.113.0/24"], **({"project": PROJECT} if "gcp" in name else {}), **variables}
        self.terraform("get")

    def apply(self, replace=(), **variables):
        self.variables.update(variables)
        return self.terraform("apply", "-auto-approve", *self.options(replace, {}))

    def destroy(self):
        return self.terraform("destroy", "-auto-approve", *self.options((), {}))

    def plan(self, replace=(), **variables):
        """Returns {address: "create" | "update" | "delete" | "replace"}. The variables hold for this plan only."""
        self.terraform("plan", "-out=plan", *self.options(replace, variables))
        changes = json.loads(self.terraform("show", "-json", "plan")).get("resource_changes", [])
        actions = {change["address"]: change["change"]["actions"] for change in changes}
        return {address: "replace" if len(action) == 2 else action[0] for address, action in actions.items() if action[0] not in ("no-op", "read")}

    def options(self, replace, variables):
        with open(os.path.join(self.folder, "terraform.tfvars.json"), "w") as text:
            json.dump(self.variables | variables, text)
        return ["-parallelism=30", *(f"-replace={address}" for address in replace)]

    def state(self):
        with open(os.path.join(self.folder, "terraform.tfstate")) as text:
            return json.load(text)

    def outputs(self):
        return {name: output["value"] for name, output in self.state()["outputs"].items()}

    def resources(self):
        """{address: attributes} of all that Terraform manages."""
        return {
            f"{resource['module']}.{resource['type']}.{resource['name']}" + (f"[{json.dumps(one['index_key'])}]" if "index_key" in one else ""):
            one["attributes"]
            for resource in self.state()["resources"] if resource["mode"] == "managed" for one in resource["instances"]
        }

    def machines(self):
        """{node name: Machine}"""
        resources, machines = self.resources(), {}
        for address, instance in resources.items():
            if found := re.fullmatch(r'(.*)\.(aws|google_compute)_instance\.this\["(.*)"\]', address):
                module, kind, name = found.groups()
                machines[name] = (aws_machine if kind == "aws" else google_machine)(resources, module, name, instance, address)
        on_aws = [machine for machine in machines.values() if machine.cloud == "aws"]
        calls = [("ec2", one.region, "describe_instance_attribute", {"InstanceId": one.instance_id, "Attribute": "userData"}) for one in on_aws]
        for machine, answer in zip(on_aws, self.clouds.aws(*calls)):
            machine.boot_script = base64.b64decode(answer["UserData"]["Value"]).decode()
        return machines


def aws_machine(resources, module, name, instance, address):
    disk_resource = f'{module}.aws_ebs_volume.data["{name}"]'
    volume, role = resources[disk_resource]["id"], resources[f"{module}.aws_iam_role.this"]
    return Machine(
        name, "aws", instance["region"], resources[f'{module}.aws_eip.this["{name}"]']["public_ip"], "",
        f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume.replace('-', '')}", volume, instance["id"],
        role["arn"], role["name"], address, disk_resource,
    )


def google_machine(resources, module, name, instance, address):
    disk_resource = f'{module}.google_compute_disk.data["{name}"]'
    account = resources[f"{module}.google_service_account.this"]
    return Machine(
        name, "gcp", instance["zone"].rpartition("-")[0], instance["network_interface"][0]["access_config"][0]["nat_ip"],
        instance["metadata"]["startup-script"], f"/dev/disk/by-id/google-{instance['attached_disk'][0]['device_name']}",
        resources[disk_resource]["disk_id"], instance["instance_id"], account["email"], account["unique_id"], address, disk_resource,
    )
