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


@pytest.fixture(scope="module")
def checkov():
    return tools.venv("checkov", ["checkov==3.4.5"]) / "checkov"


@pytest.fixture
def example(tmp_path, cloud):
    stand_ins.install()
    with faults.isolated(), stand_ins.Clouds(tmp_path) as clouds:
        yield stand_ins.Example(clouds, cloud, tmp_path, archive=write_file(tmp_path, "first.tar.gz", "first"))


def test_aws_knows_the_instance_types_and_regions():
    session = botocore.session.get_session()
    types, regions = (
        session.get_service_model("ec2").shape_for("InstanceType").enum,
        session.get_available_regions("ec2"),
    )
    text = "".join(path.read_text() for kind in ("*.tf", "*.md") for path in (ROOT / "terraform").rglob(kind))
    assert set() < set(re.findall(r"\b\w+\.\d*x?large\b", text)) <= set(types)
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
    example.apply()
    assert example.plan() == {}

    # A new archive changes only objects in buckets.
    changes = example.plan(archive=write_file(tmp_path, "new.tar.gz", "new"))
    assert len(changes) >= 4 and all(address.endswith((".archive", ".settings")) for address in changes)

    # A newer image and a newer boot script replace no machine.
    internal = tmp_path / "terraform/modules/internal"
    write_file(internal, "boot.sh.tftpl", (internal / "boot.sh.tftpl").read_text() + "# a newer script\n")
    main = internal / "gcp-machines/main.tf"
    main.write_text(main.read_text().replace("debian-12", "debian-13"))
    example.clouds.publish_aws_image("eu-west-1")
    assert example.plan() == {}

    # A larger instance size only grows the disks, and neither a smaller one nor another name is accepted.
    changes = example.plan(size="medium")
    kinds = {"aws_ebs_volume"} if cloud == "aws" else {"google_compute_disk", "google_service_account"}
    assert {re.sub(r"\[.*?]", "", address).split(".")[-2] for address in changes} == kinds
    assert set(changes.values()) == {"update"}
    with pytest.raises(AssertionError, match=r"cannot\s+change"):
        example.plan(name="other")
    if cloud == "gcp":
        example.apply(size="medium")
        with pytest.raises(AssertionError, match=r"cannot\s+shrink"):
            example.plan(size="small")

    # Adding and removing a region leaves the others alone.
    before, (first, other) = example.machines(), REGIONS[cloud]
    for address in example.plan(edge_regions={first: {}, other: {"count": 1}}):
        assert other in address or re.search(r"\.settings$|role_policy\.cores|firewall\.nodes", address)
    example.apply(edge_regions={first: {}, other: {"count": 1}})
    example.apply(edge_regions={first: {}})
    assert example.machines() == before

    # A replaced machine keeps its address, and its disk unless that is what is replaced.
    for resource, keeps_disk in (("instance_resource", True), ("disk_resource", False)):
        before = example.machines()
        replace = [getattr(before["core-2"], resource)]
        assert all('"core-2"' in address or address.endswith(".settings") for address in example.plan(replace))
        example.apply(replace)
        after = example.machines()
        old, new = before.pop("core-2"), after.pop("core-2")
        assert before == after and new.address == old.address and new.instance_id != old.instance_id
        assert (new.disk_id == old.disk_id) == keeps_disk
    assert example.plan() == {}

    # `destroy` leaves only a snapshot of each disk.
    disks = {machine.disk_id for machine in example.machines().values()}
    example.destroy()
    if cloud == "aws":
        for region in ("eu-west-1", first, other):
            assert left_on_aws(example.clouds, region) == []
            disks -= {one["VolumeId"] for one in example.clouds.aws("ec2", region).describe_snapshots()["Snapshots"]}
        assert not disks
    else:
        left = example.clouds.google.resources
        assert len(left) >= len(disks) and all(re.search(r"/snapshots/[^/]{1,63}$", path) for path in left)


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
        clouds.aws("dlm", region).get_lifecycle_policies(),
    ]
    return [value for answer in answers for value in answer.values() if isinstance(value, list) and value]
