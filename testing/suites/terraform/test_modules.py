"""`terraform fmt`, `validate` and `test`, tflint, and the generated READMEs. The tests use mock providers."""

import os
import re

import pytest

from testing.harness import ROOT, processes, tools
from testing.suites.terraform.module import Module, copy_tree, install

SOURCES = ROOT / "terraform"
PATTERNS = "examples/*", "modules/[ag]*-*", "modules/internal/inputs"
MODULES = [str(path.relative_to(SOURCES)) for pattern in PATTERNS for path in sorted(SOURCES.glob(pattern))]


@pytest.fixture(scope="module")
def tree(directory):
    install()
    return copy_tree(directory)


def test_files_are_formatted(tree):
    Module(tree).terraform("fmt", "-check", "-diff", "-recursive")


def test_tflint_has_no_findings(tree):
    tflint = tools.conda_program("tflint", "tflint", "0.62.1")
    processes.run([tflint, "--recursive", "--call-module-type=none"], cwd=tree)


def test_readmes_describe_the_inputs_and_outputs():
    program = tools.go_program("terraform-docs", "github.com/terraform-docs/terraform-docs", "0.20.0")
    check = [] if os.environ.get("UPDATE_EXPECT") else ["--output-check"]
    for module in SOURCES.glob("modules/[ag]*-*"):
        processes.run([program, "--config", SOURCES / "modules/.terraform-docs.yml", *check, module])


def test_no_resource_puts_a_secret_into_the_state():
    for path in SOURCES.rglob("*.tf"):
        assert not re.search(r"_secret_version|google_client_config|google_service_account_key", path.read_text()), path


def test_aws_modules_fix_no_partition_and_give_every_role_the_boundary():
    text = "".join(path.read_text() for path in SOURCES.glob("modules/**/aws-*/*.tf"))
    assert "arn:aws:" not in text
    roles = re.findall(r'^resource "aws_iam_role" .*?^}', text, re.M | re.S)
    assert roles and all("= var.permissions_boundary" in role for role in roles)


@pytest.mark.parametrize(("cloud", "interval"), [("aws", "interval"), ("gcp", "check_interval_sec")])
def test_balancer_notices_a_stopping_node_within_half_of_its_delay(cloud, interval):
    def number(file, name):
        [found] = re.findall(rf'\b{name} += "?(\d+)', (SOURCES / "modules/internal" / file).read_text())
        return int(found)

    balancer = f"{cloud}-region/balancer.tf"
    seconds = number(balancer, interval) * number(balancer, "unhealthy_threshold")
    assert seconds <= number("settings/main.tf", "delay") / 2


@pytest.mark.parametrize("name", MODULES)
def test_module_is_valid_and_passes_its_tests(tree, name):
    module = Module(tree / name)
    module.terraform("get")
    module.terraform("validate")
    if (tree / name / "tests").exists():
        assert re.search(r"Success! [1-9]\d* passed", module.terraform("test"))
