"""Terraform and its providers, and working copies of terraform/ in which to run them."""
import contextlib
import fcntl
import functools
import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.append(os.path.join(ROOT, "testing", "e2e"))

import tools  # noqa: E402

TERRAFORM = "1.15.5"
PROVIDERS = {"aws": "6.46.0", "google": "7.33.0"}
REGISTRY_SECONDS = 10  # for each request to the registry of providers


@functools.cache
def install():
    """Returns the path of Terraform and that of its configuration file. Only the first call on a machine needs a network."""
    home = os.path.join(tools.folder(), "-".join(["terraform", TERRAFORM, *PROVIDERS.values()]))
    os.makedirs(home, exist_ok=True)
    configuration = os.path.join(home, "terraformrc")
    from_conda = os.path.join(home, "conda", "bin", "terraform")
    with open(os.path.join(home, "lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(configuration):
            print("installing Terraform's providers, once: 1.5 GB", flush=True)
            write_configuration(configuration, plugins_by_init(home) or plugins_by_conda(home))
    return from_conda if os.path.exists(from_conda) else shutil.which("terraform"), configuration


def plugins_by_init(home):
    if not shutil.which("terraform"):
        return None
    plugins = os.path.join(home, "plugins")
    os.makedirs(plugins, exist_ok=True)
    wanted = {name: {"source": f"hashicorp/{name}", "version": version} for name, version in PROVIDERS.items()}
    settings = {"TF_PLUGIN_CACHE_DIR": plugins, "TF_REGISTRY_CLIENT_TIMEOUT": str(REGISTRY_SECONDS), "CHECKPOINT_DISABLE": "1"}
    with tempfile.TemporaryDirectory(dir=home) as module:
        with open(os.path.join(module, "main.tf.json"), "w") as text:
            json.dump({"terraform": {"required_providers": wanted}}, text)
        try:
            tools.run(["terraform", "init", "-no-color"], cwd=module, env={**os.environ, **settings}, timeout=600)
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            if not shutil.which("micromamba"):
                raise RuntimeError(f"The providers could not be installed: {error}") from None
            print("`terraform init` failed, so the providers come from conda-forge", flush=True)
            return None
    return plugins


def plugins_by_conda(home):
    if not shutil.which("micromamba"):
        raise RuntimeError("Terraform is not on the PATH. Install Terraform 1.11 or newer, or micromamba.")
    prefix = os.path.join(home, "conda")
    shutil.rmtree(prefix, ignore_errors=True)
    packages = [f"terraform={TERRAFORM}", *(f"terraform-provider-{name}={version}" for name, version in PROVIDERS.items())]
    tools.run(["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", *packages], timeout=900)
    return os.path.join(prefix, "plugins")


def write_configuration(path, plugins):
    """With dev_overrides, no module needs a copy of a provider or a lock file, and no command hashes 1.5 GB."""
    overrides = ""
    for name, version in PROVIDERS.items():
        [folder] = glob.glob(os.path.join(plugins, "*", "hashicorp", name, version, "*", ""))
        overrides += f'    "hashicorp/{name}" = "{folder}"\n'
    with open(path + ".new", "w") as text:
        text.write(f"disable_checkpoint = true\nprovider_installation {{\n  dev_overrides {{\n{overrides}  }}\n}}\n")
    os.replace(path + ".new", path)


def copy_tree(folder):
    """Copies terraform/ into the folder, without what a user's own runs have left in it."""
    left = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars", "*.tfvars.json")
    return shutil.copytree(os.path.join(ROOT, "terraform"), os.path.join(folder, "terraform"), ignore=left, dirs_exist_ok=True)


def without_network(main):
    """Calls main() where only loopback exists, by starting this program again. Where that is not allowed, it calls it here."""
    if not os.environ.get("TRIBUTARY_ONLY_LOOPBACK"):
        isolated = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        with contextlib.suppress(FileNotFoundError):
            if subprocess.run([*isolated, "true"], stderr=subprocess.DEVNULL).returncode == 0:
                sys.stdout.flush()
                os.execvpe("unshare", [*isolated, sys.executable, *sys.argv], {**os.environ, "TRIBUTARY_ONLY_LOOPBACK": "1"})
    return main()


class Module:
    """A module or example in a working copy. It sees none of the user's cloud credentials."""

    def __init__(self, folder, environment=()):
        self.folder = folder
        self.program, configuration = install()
        kept = {name: os.environ[name] for name in ("PATH", "TMPDIR", "TF_LOG", "TF_LOG_PATH") if name in os.environ}
        self.environment = {**kept, "HOME": folder, "TF_CLI_CONFIG_FILE": configuration, "TF_IN_AUTOMATION": "1", **dict(environment)}

    def terraform(self, command, *arguments, timeout=1200):
        """Returns what the command prints, and raises RuntimeError if it fails."""
        line = [self.program, command, "-no-color", *arguments]
        done = subprocess.run(line, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout)
        if done.returncode:
            raise RuntimeError(f"terraform {command} in {self.folder}: exit {done.returncode}\n{done.stdout[-4000:]}{done.stderr}")
        return done.stdout
