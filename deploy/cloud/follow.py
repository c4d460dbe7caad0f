"""Brings a machine of Terraform to what `settings.json` in its bucket says. A timer runs this every minute, as root.

    settings.json ─▶ mount the disk ─▶ fetch the archive ─▶ install.sh ─▶ on cores: keep the secret store filled

The first run installs the node, and tries again until its disk, its token and the cores are there.
"""

import hashlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time

import disk
import secret_store
from secret_store import CLOUDS, DATA
from web import Failure

RELEASES = "/opt/tributary/releases"
INSTALL = "/opt/tributary/good/install.sh"
# An archive is fetched once, also while its node waits for the upgrade lock or the release has failed.
FETCHED = "/opt/tributary/published.tar.gz"
SSH_FOLDER = "/home/admin/.ssh"
RETRY_SECONDS = 3


def main():
    with open("/etc/tributary/machine.json") as file:
        machine = json.load(file)
    printed = None
    while True:
        is_first_run = not is_installed()
        try:
            return follow(machine)
        except Failure as failure:
            if not is_first_run:
                sys.exit(str(failure))
            if str(failure) != printed:
                printed = str(failure)
                print(f"Trying again, since {printed}")
            time.sleep(RETRY_SECONDS)


def follow(machine):
    cloud, name = CLOUDS[machine["cloud"]], machine["name"]
    settings = json.loads(cloud.read_object(machine, "settings.json"))
    allow_ssh(settings.get("ssh_public_key", ""))
    if name not in settings["machines"]:
        raise Failure(f"settings.json has no machine {name}")
    disk.provide(settings["machines"][name]["disk"], DATA)
    try:
        install(settings, name, archive(cloud, machine, settings["sha256"]))
    finally:
        # Tokens must not expire because a release has failed.
        if settings["role"] == "core" and is_installed():
            secret_store.keep_up(settings, name)


def allow_ssh(key):
    """sshd also reads this second file, so the key that the cloud has installed stays as it is."""
    if os.path.isdir(SSH_FOLDER):
        with open(f"{SSH_FOLDER}/authorized_keys2", "w") as file:
            print(key, file=file)


def is_installed():
    return os.path.exists("/etc/tributary/last-good/service.env")


def is_enrolled():
    """Reads the node's file, since the program of the first archive may not run."""
    try:
        with open(f"{DATA}/IDENTITY") as file:
            return bool(json.load(file)["credentials"])
    except FileNotFoundError:
        return False


def archive(cloud, machine, sha256):
    """Returns the path of the archive that has this hash."""
    for path in (f"{RELEASES}/{sha256[:16]}/tributary.tar.gz", FETCHED):
        if os.path.exists(path):
            with open(path, "rb") as file:
                if hashlib.sha256(file.read()).hexdigest() == sha256:
                    return path
    content = cloud.read_object(machine, "tributary.tar.gz")
    if hashlib.sha256(content).hexdigest() != sha256:
        raise Failure(
            "the archive in the bucket does not have the SHA-256 in settings.json: Terraform may be replacing it"
        )
    with open(FETCHED, "wb") as file:
        file.write(content)
    return FETCHED


def install(settings, name, archive):
    own, token = settings["machines"][name], ""
    arguments = [settings["role"], "--automatic", "--archive", archive, "--sha256", settings["sha256"]]
    arguments += ["--listen", "0.0.0.0"]
    if settings["role"] == "core":
        arguments += [word for host in own["hosts"] for word in ("--host", host)]
    if not is_installed() and not is_enrolled():
        tokens = secret_store.read(own["tokens"])
        # The first core of a cluster that exists must join it like any other.
        if name == settings.get("first") and not tokens and not any(map(answers, settings["join"])):
            arguments += ["--init", "--name", name, "--zone", own["location"]]
        elif not (token := tokens.get(name)):
            raise Failure(f"the secret store has no token for {name} yet")
    if token:
        arguments += ["--token-file", "-"]
    # A core with its earlier disk must start also while no other core answers.
    if token or is_installed() or settings["role"] == "edge":
        arguments += ["--join", ",".join(settings["join"])]
    with tempfile.NamedTemporaryFile() as config:
        config.write(settings["config"].encode())
        config.flush()
        if subprocess.run(["sh", INSTALL, *arguments, "--config", config.name], input=token, text=True).returncode:
            raise Failure("install.sh has failed")


def answers(address):
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host, int(port)), timeout=2).close()
        return True
    except OSError:
        return False


if __name__ == "__main__":
    main()
