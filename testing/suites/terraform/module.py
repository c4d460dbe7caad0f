"""Terraform and its providers, and working copies of terraform/ in which to run them."""

import os
import shutil
from pathlib import Path

from testing.harness import ROOT, processes, tools, write_file

TERRAFORM = "1.15.5"
PROVIDERS = {"aws": "6.46.0", "google": "7.33.0"}


def install():
    """Returns the path of Terraform and that of its configuration file. The first call downloads 1.5 GB."""
    home = tools.installed("-".join(["terraform", TERRAFORM, *PROVIDERS.values()]), _install)
    return shutil.which("terraform", path=f"{home}/conda/bin:{os.environ['PATH']}"), home / "terraformrc"


def _install(home):
    """With `dev_overrides`, no module needs a lock file or a copy of a provider, and no command hashes them."""
    plugins, overrides = _providers_from_registry(home) or _providers_from_conda(home), ""
    for name, version in PROVIDERS.items():
        [folder] = plugins.glob(f"*/hashicorp/{name}/{version}/*/")
        overrides += f'"hashicorp/{name}" = "{folder}"\n'
    text = f"disable_checkpoint = true\nprovider_installation {{\ndev_overrides {{\n{overrides}}}\n}}\n"
    write_file(home, "terraformrc", text)


def _providers_from_registry(home):
    if not shutil.which("terraform"):
        return None
    wanted = {name: {"source": f"hashicorp/{name}", "version": version} for name, version in PROVIDERS.items()}
    write_file(home, "main.tf.json", {"terraform": {"required_providers": wanted}})
    done = tools.run(["terraform", "init"], cwd=home, env=os.environ | {"CHECKPOINT_DISABLE": "1"}, fails=None)
    return None if done.returncode else home / ".terraform/providers"


def _providers_from_conda(home):
    assert shutil.which("micromamba"), "`terraform init` does not work. Install Terraform 1.11 or newer, or micromamba."
    providers = (f"terraform-provider-{name}={version}" for name, version in PROVIDERS.items())
    create = "micromamba create -y -q -c conda-forge".split()
    tools.run([*create, "-p", home / "conda", f"terraform={TERRAFORM}", *providers])
    return home / "conda/plugins"


def copy_tree(directory):
    """Copies terraform/ into a folder, without what a user's own runs have left in it."""
    left = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars", "*.tfvars.json")
    return shutil.copytree(ROOT / "terraform", Path(directory, "terraform"), ignore=left)


class Module:
    """A module or example in a working copy. It sees none of the user's cloud credentials."""

    def __init__(self, folder, **environment):
        self.folder, (self.program, configuration) = folder, install()
        kept = {name: os.environ[name] for name in ("PATH", "TMPDIR", "TF_LOG", "TF_LOG_PATH") if name in os.environ}
        self.environment = kept | environment | {"HOME": folder, "TF_CLI_CONFIG_FILE": configuration}

    def terraform(self, command, *arguments):
        """Runs a command that must succeed, and returns its output."""
        words = [self.program, command, "-no-color", *arguments]
        return processes.run(words, cwd=self.folder, env=self.environment, timeout=None).stdout
