"""Applies the Terraform examples against the stand-ins, and checks what later plans would do to the machines."""

import json
import re
from pathlib import Path

import botocore.session
import pytest

from testing.harness import ROOT, faults, tools, write_file
from testing.suites.machines.clouds import stand_ins
from testing.suites.terraform.module import copy_tree

# The region of the example's edges, and another one.
REGIONS = {"aws": ("eu-central-1", "us-east-2"), "gcp": ("us-central1", "northamerica-northeast1")}
IN_BUCKETS = r'\.(archive|settings)(\["first"])?$'


@pytest.fixture(scope="module")
def checkov():
    return tools.venv("checkov", ["checkov==3.4.20"]) / "checkov"


@pytest.fixture
def example(tmp_path, cloud):
    stand_ins.install()
    with faults.isolated(), stand_ins.Clouds(tmp_path) as clouds:
        yield stand_ins.State.example(clouds, cloud, archive=write_file(tmp_path, "first.tar.gz", "first"))


def test_aws_knows_the_instance_types_and_regions():
    session = botocore.session.get_session()
    types, regions = (
        session.get_service_model("ec2").shape_for("InstanceType").enum,
        session.get_available_regions("ec2"),
    )
    text = "".join(path.read_text() for kind in ("*.tf", "*.md") for path in (ROOT / "terraform").rglob(kind))
    families = re.findall(r'"([cm]\d[a-z])"', re.search(r"aws = \{ amd64.*", text)[0])
    assert len(families) == 4 and {f"{one}.{size}large" for one in families for size in ("", "x", "2x")} <= set(types)
    assert set() < set(re.findall(r'"([a-z]{2}-[a-z]+-\d)"', text)) <= set(regions)
    accepted = re.search(r'"aws" \? "(\^.*?\$)"', text)[1]
    assert [region for region in regions if not re.match(accepted, region)] == []


@pytest.mark.long(minutes=1)
def test_checkov_has_no_findings(tmp_path, checkov):
    command = [checkov, "--config-file", Path(__file__).with_name("checkov.yaml"), "-d", copy_tree(tmp_path)]
    report = json.loads(tools.run(command, cwd=tmp_path, fails=None).stdout)
    assert [(one["check_id"], one["resource"]) for one in report["results"]["failed_checks"]] == []
    assert report["summary"]["passed"] and not report["summary"]["parsing_errors"]


@pytest.mark.long(minutes=7)
@pytest.mark.root("runs in a network namespace of its own")
@pytest.mark.parametrize("cloud", REGIONS)
def test_later_plans_change_only_what_they_must(tmp_path, example, cloud):
    example.apply(deletion_protection=False)
    assert example.plan() == {}

    # A new archive changes only objects in buckets.
    changes = example.plan(archive=write_file(tmp_path, "new.tar.gz", "new"))
    assert len(changes) >= 4 and all(re.search(IN_BUCKETS, address) for address in changes)

    # A newer image and a newer boot script replace no machine.
    internal = example.folder / "../../modules/internal"
    write_file(internal, "boot.sh.tftpl", (internal / "boot.sh.tftpl").read_text() + "# a newer script\n")
    main = internal / "gcp-region/main.tf"
    main.write_text(main.read_text().replace("debian-13", "debian-14"))
    example.clouds.publish_aws_image("eu-west-1")
    assert example.plan() == {}

    # A larger instance size only grows the disks, another zone moves only its machine, and another name is refused.
    before, (first, other) = example.machines(), REGIONS[cloud]
    changes = example.edit("edges", machines={"size": "medium"}).plan()
    assert len(changes) == 2 and all(".data[" in address and changes[address] == "update" for address in changes)
    zones = [first + ("" if cloud == "aws" else "-") + letter for letter in "ac"]
    replaced = [
        at for at, change in example.edit("edges", machines={"zones": zones}).plan().items() if change != "update"
    ]
    assert any("instance.this" in address for address in replaced)
    assert all(f"edge-{first}-2" in address or re.search(IN_BUCKETS, address) for address in replaced)
    with pytest.raises(AssertionError, match=r"replaces\s+the\s+load\s+balancer"):
        example.edit("edges", machines={}, otlp_public=False).plan()
    example.edit("edges", otlp_public=True)
    with pytest.raises(AssertionError, match=r"cannot\s+change"):
        example.edit("cores", name="other").plan()
    home = next(machine.region for machine in before.values() if machine.region != first)
    with pytest.raises(AssertionError, match="first_region"):
        example.edit("cores", name="tributary", regions=[{"name": other}, {"name": home}]).plan()
    example.edit("cores", regions=[{"name": home}])

    # Adding and removing a region leaves the others alone.
    for address in example.plan(edge_regions=[first, other]):
        assert other in address or "firewall.edges" in address
    example.apply(edge_regions=[first, other])
    example.apply(edge_regions=[first])
    assert example.machines() == before

    # A replaced machine keeps its address, and its disk unless that is what is replaced.
    name = sorted(before)[1]
    for resource, keeps_disk in (("instance_resource", True), ("disk_resource", False)):
        before = example.machines()
        replace = [getattr(before[name], resource)]
        assert all(f'"{name}"' in address or re.search(IN_BUCKETS, address) for address in example.plan(replace))
        example.apply(replace)
        after = example.machines()
        old, new = before.pop(name), after.pop(name)
        assert before == after and new.address == old.address and new.instance_id != old.instance_id
        assert (new.disk_id == old.disk_id) == keeps_disk
    assert example.plan() == {}

    # `destroy` leaves only the backup's bucket and the secret of its key.
    backup = re.search(r"//([^?]*)", example.outputs()["backup_url"])[1]
    example.destroy()
    if cloud == "aws":
        left = [one for region in ("eu-west-1", first, other) for one in left_on_aws(example.clouds, region)]
        assert {one.get("Name") for one in left} == {backup} and any("ARN" in one for one in left)
        assert example.clouds.aws("s3", first).get_bucket_versioning(Bucket=backup)["Status"] == "Enabled"
    else:
        assert [path.rpartition("/")[2] for path in example.clouds.google.resources] == [backup, backup]


@pytest.mark.long(minutes=5)
@pytest.mark.root("runs in a network namespace of its own")
@pytest.mark.parametrize("cloud", REGIONS)
def test_lost_region_of_the_edges_and_the_backup_is_replaced_and_later_destroyed(example, cloud):
    lost, other = REGIONS[cloud]
    example.apply(backup_region=lost)
    cores = {name: machine for name, machine in example.machines().items() if name.startswith("core")}
    example.clouds.lose_region(lost)
    path = f"{example.program.removesuffix('/terraform')}:{example.environment['PATH']}"
    tools.run(["../../forget-region.sh", lost], cwd=example.folder, env=example.environment | {"PATH": path})
    example.apply(edge_regions=[other], backup_region=other)
    machines = example.machines()
    assert cores.items() <= machines.items() and len(machines) == 5 and example.plan() == {}

    example.clouds.recover_region(lost)
    example.destroy_lost(lost)
    assert example.machines() == machines and example.plan() == {}


@pytest.mark.long(minutes=2)
@pytest.mark.root("runs in a network namespace of its own")
@pytest.mark.parametrize("cloud", REGIONS)
def test_plan_refuses_a_network_without_the_routes_that_machines_need(example, cloud):
    region = REGIONS[cloud][0]
    team = stand_ins.State.network(example.clouds, cloud, region, has_nat=False)
    network = team.outputs()["network"]

    def refuses(reason, **changes):
        with pytest.raises(AssertionError, match=reason.replace(" ", r"\s+")):
            example.edit("edges", network=network | changes, otlp_public=False).plan()

    refuses("NAT")
    assert example.edit("edges", network=network | {"check": False}).plan()
    team.apply(has_nat=True)
    assert example.edit("edges", network=network).plan()
    if cloud == "aws":
        refuses("set network.private = true", private=False)
        refuses("Private subnets need", subnets=team.outputs()["public_subnets"])
        refuses("need 2 zones", subnets=network["subnets"][:1])
    example.edit("cores", regions=[{"name": region, "network": network}], query_public=False)
    with pytest.raises(AssertionError, match=r"only\s+private\s+addresses"):
        example.edit("edges", network={}).plan()


def left_on_aws(clouds, region):
    def where(name, value):
        return {"Filters": [{"Name": name, "Values": [value]}]}

    ec2, balancers, iam = (clouds.aws(service, region) for service in ("ec2", "elbv2", "iam"))
    answers = [
        ec2.describe_instances(**where("instance-state-name", "running")),
        ec2.describe_vpcs(**where("is-default", "false")),
        ec2.describe_security_groups(**where("group-name", "tributary*")),
        *(ec2.describe_volumes(), ec2.describe_addresses(), ec2.describe_network_interfaces()),
        *(balancers.describe_load_balancers(), balancers.describe_target_groups()),
        *(iam.list_roles(), iam.list_instance_profiles(), clouds.aws("s3", region).list_buckets()),
        clouds.aws("secretsmanager", region).list_secrets(IncludePlannedDeletion=True),
    ]
    return [one for answer in answers for value in answer.values() if isinstance(value, list) for one in value]
