"""moto, with what the modules need and it lacks. `stand_ins.py` starts it as `aws_server.py HOST PORT`."""

import itertools
import json
import logging
import sys
import threading
import uuid

from moto.ec2.models import amis, ec2_backends, elastic_ip_addresses, instances, security_groups
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug import Request, Response, run_simple

addresses = (f"198.18.{number // 250}.{number % 250 + 2}" for number in itertools.count())
policies = {}


def debian(version):
    return {
        "ami_id": f"ami-{version:017d}",
        "name": f"debian-12-amd64-{version}-1",
        "owner_id": "136693071363",
        "public": True,
        "architecture": "x86_64",
        "root_device_type": "ebs",
        "root_device_name": "/dev/xvda",
        "virtualization_type": "hvm",
    }


def lifecycle_policies(request):
    """Data Lifecycle Manager: policies are created, read, changed and deleted, and take no snapshots."""
    name = request.path.removeprefix("/policies").strip("/")
    if request.method == "POST":
        name = f"policy-{uuid.uuid4().hex[:17]}"
        policies[name] = {**request.get_json(force=True), "PolicyId": name, "PolicyArn": f"arn:aws:dlm:::policy/{name}"}
        return {"PolicyId": name}
    if not name:
        return {"Policies": list(policies.values())}
    if request.method == "PATCH":
        policies[name].update(request.get_json(force=True))
    return {"Policy": policies.pop(name) if request.method == "DELETE" else policies[name]}


def publish_image(request):
    """Not a part of AWS: Debian publishes a newer image in the region."""
    backend = ec2_backends["123456789012"][request.args["region"]]
    image = debian(20260101 + len(backend.amis))
    backend.amis[image["ami_id"]] = amis.Ami(backend, **image)
    return image


def terminate(instance, in_moto=instances.Instance.terminate):
    """AWS detaches the network interfaces of a machine that ends, and moto does not."""
    state = in_moto(instance)
    for interface in instance.nics.values():
        if interface.instance is instance:
            interface.instance = interface.attachment_id = interface.attach_time = interface.device_index = None
            interface.status = "available"
    return state


def main(host, port):
    instances.Instance.terminate = terminate
    # moto returns the description of a rule only if the rule names addresses.
    security_groups.SecurityGroupRule.description = property(
        lambda rule: (rule.ip_range or rule.source_group).get("Description")
    )
    # moto's own public addresses are in 127.0.0.0/8, which cannot be routed between containers.
    elastic_ip_addresses.random_ip = lambda: next(addresses)
    amis.AMIS[:] = [{**debian(20260101), "creation_date": "2020-01-01T00:00:00.000Z"}]
    moto = DomainDispatcherApplication(create_backend_app)
    lock = threading.Lock()  # moto is not safe for concurrent requests

    def application(environ, start_response):
        request = Request(environ)
        if "/dlm/aws4_request" in request.headers.get("Authorization", ""):
            handler = lifecycle_policies
        elif request.path == "/stand-in/publish-image":
            handler = publish_image
        else:
            with lock:
                return moto(environ, start_response)
        try:
            response = Response(json.dumps(handler(request)), mimetype="application/json")
        except KeyError:
            response = Response("{}", 404, {"X-Amzn-Errortype": "ResourceNotFoundException"})
        return response(environ, start_response)

    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    run_simple(host, int(port), application, threaded=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
