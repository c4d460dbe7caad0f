"""moto, with what the modules need and it lacks. `stand_ins.py` starts it as `aws_server.py HOST PORT`."""

import inspect
import itertools
import json
import logging
import sys
import threading

from moto.cloudformation.parsing import ResourceMap
from moto.core.common_models import CloudFormationModel
from moto.ec2.models import amis, ec2_backends, elastic_ip_addresses, instances, security_groups
from moto.ec2.responses.instances import InstanceResponse
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from moto.s3.models import FakeBucket
from moto.secretsmanager.models import secretsmanager_backends
from werkzeug import Request, Response, run_simple

addresses = (f"198.18.{number // 250}.{number % 250 + 2}" for number in itertools.count())


def debian(version):
    return {
        "ami_id": f"ami-{version:017d}",
        "name": f"debian-13-amd64-{version}-1",
        "owner_id": "136693071363",
        "public": True,
        "architecture": "x86_64",
        "root_device_type": "ebs",
        "root_device_name": "/dev/xvda",
        "virtualization_type": "hvm",
    }


class StackSecret(CloudFormationModel):
    """A secret as a resource of CloudFormation."""

    __module__ = "moto.secretsmanager"  # moto files each model under the service in this name.
    physical_resource_id = "secret"
    cloudformation_name_type = staticmethod(lambda: "Name")
    cloudformation_type = staticmethod(lambda: "AWS::SecretsManager::Secret")
    has_cfn_attr = staticmethod(lambda _: False)

    @classmethod
    def create_from_cloudformation_json(cls, name, _, account, region, **__):
        create = secretsmanager_backends[account][region].create_secret
        create(**dict.fromkeys(inspect.signature(create).parameters) | {"name": name, "replica_regions": []})
        return cls()


def create_bucket(name, resource, *place, in_moto=FakeBucket.create_from_cloudformation_json, **options):
    """moto ignores the versioning of a stack's bucket."""
    bucket = in_moto(name, resource, *place, **options)
    bucket.versioning_status = resource["Properties"].get("VersioningConfiguration", {}).get("Status")
    return bucket


def delete_stack(resources, in_moto=ResourceMap.delete):
    """moto knows only the deletion policy Retain."""
    for resource in resources._resource_json_map.values():
        resource["DeletionPolicy"] = resource["DeletionPolicy"].removesuffix("ExceptOnCreate")
    in_moto(resources)


def publish_image(request):
    """Not a part of AWS: Debian publishes a newer image in the region."""
    backend = ec2_backends["123456789012"][request.args["region"]]
    image = debian(20260101 + len(backend.amis))
    backend.amis[image["ami_id"]] = amis.Ami(backend, **image)
    return image


def terminate(instance, in_moto=instances.Instance.terminate):
    """AWS detaches the network interfaces and the volumes of a machine that ends, and moto does not."""
    state = in_moto(instance)
    for volume in instance.ec2_backend.volumes.values():
        if volume.attachment and volume.attachment.instance is instance:
            volume.attachment = None
    for interface in instance.nics.values():
        if interface.instance is instance:
            interface.instance = interface.attachment_id = interface.attach_time = interface.device_index = None
            interface.status = "available"
    return state


def run_instances(response, in_moto=InstanceResponse.run_instances):
    """moto ignores the protection of a new machine."""
    before, result = set(response.ec2_backend.all_instances()), in_moto(response)
    for instance in set(response.ec2_backend.all_instances()) - before:
        instance.disable_api_termination = response._get_param("DisableApiTermination", False)
    return result


def main(host, port):
    instances.Instance.terminate, ResourceMap.delete = terminate, delete_stack
    InstanceResponse.run_instances = run_instances
    FakeBucket.create_from_cloudformation_json = staticmethod(create_bucket)
    # moto returns the description of a rule only if the rule names addresses.
    security_groups.SecurityGroupRule.description = property(
        lambda rule: (rule.ip_range or rule.source_group).get("Description")
    )
    # moto's own public addresses are in 127.0.0.0/8, which cannot be routed between containers.
    elastic_ip_addresses.random_ip = lambda: next(addresses)
    amis.AMIS[:] = [{**debian(20260101), "creation_date": "2020-01-01T00:00:00.000Z"}]
    moto = DomainDispatcherApplication(create_backend_app)
    lock = threading.Lock()  # moto is not safe for concurrent requests
    lost_regions = []

    def application(environ, start_response):
        request = Request(environ)
        if request.path == "/stand-in/publish-image":
            return Response(json.dumps(publish_image(request)))(environ, start_response)
        if request.path == "/stand-in/lose-region":
            lost_regions[:] = request.args.getlist("region")
            return Response()(environ, start_response)
        # The provider would retry a 503 for many minutes.
        if any(f"/{region}/" in request.headers.get("Authorization", "") for region in lost_regions):
            return Response("the region is lost", 403)(environ, start_response)
        with lock:
            return moto(environ, start_response)

    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    run_simple(host, int(port), application, threaded=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
