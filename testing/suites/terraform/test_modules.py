"""`terraform fmt`, `validate` and `test`. The tests of the modules use mock providers."""

import re

import pytest

from testing.harness import ROOT
from testing.suites.terraform.module import Module, copy_tree, install

SOURCES = ROOT / "terraform"
PATTERNS = "examples/*", "modules/*-*", "modules/internal/inputs"
MODULES = [str(path.relative_to(SOURCES)) for pattern in PATTERNS for path in sorted(SOURCES.glob(pattern))]


@pytest.fixture(scope="module")
def tree(directory):
    install()
    return copy_tree(directory)


def test_files_are_formatted(tree):
    Module(tree).terraform("fmt", "-check", "-diff", "-recursive")


def test_no_resource_puts_a_secret_into_the_state():
    for path in SOURCES.rglob("*.tf"):
        assert not re.search(r"_secret_version|google_client_config|google_service_account_key", path.read_text()), path


@pytest.mark.parametrize("name", MODULES)
def test_module_is_valid_and_passes_its_tests(tree, name):
    module = Module(tree / name)
    module.terraform("get")
    module.terraform("validate")
    assert re.search(r"Success! [1-9]\d* passed", module.terraform("test"))
