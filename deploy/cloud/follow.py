"""Brings a machine of Terraform to what `settings.json` in its bucket says. A timer runs this every minute, as root.

    settings.json ─▶ mount the disk ─▶ fetch secrets and the archive ─▶ install.sh ─▶ on cores: upkeep.py

The first run installs the node, and tries again until its disk, its token and the cores are there.
"""

import hashlib
import json
import os
import pwd
import socket
import subprocess
import sys
import tempfile
import time

import aws
import disk
import gcp
import secret_store
from upkeep import DATA, keep_up
from web import Failure, request

CLOUDS = {"aws": aws, "gcp": gcp}
RELEASES = "/opt/tributary/releases"
INSTALL = "/opt/tributary/good/install.sh"
# An archive is fetched once, also while its node waits for the upgrade lock or the release has failed.
FETCHED = "/opt/tributary/published.tar.gz"
MACHINE_FILE = "/etc/tributary/machine.json"
# The user that an image creates for SSH: `admin` on Debian, `ubuntu` or `ec2-user` elsewhere.
SSH_USER_ID = 1000
RETRY_SECONDS = 3
# Each attempt of a restore sends thousands of requests to the bucket.
RESTORE_RETRY_SECONDS = 120


def main():
    with open(MACHINE_FILE) as file:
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
    if machine["cloud"] == "aws":
        allow_ssh(settings["ssh_public_key"] or "")
    if name not in settings["machines"]:
        raise Failure(f"settings.json has no machine {name}")
    use_own_bucket(machine, settings)
    disk.provide(settings["machines"][name]["disk"], DATA)
    store, cluster = secret_store.SecretStore(settings["access"]), settings["cluster"]
    try:
        if cluster.get("backup"):
            secret_store.provide_backup_credentials(settings["access"])
            secret_store.provide_backup_key(store, cluster, name == cluster["first"])
        if settings["tls_secret"]:
            secret_store.provide_file(settings["tls_secret"], "tls.pem")
        if settings["oidc_secret"]:
            secret_store.provide_file(settings["oidc_secret"], "oidc-secret")
        install(store, settings, name, archive(cloud, machine, settings))
    finally:
        # Tokens must not expire because a release has failed.
        if settings["role"] == "core" and is_installed():
            keep_up(store, cluster, name)


def allow_ssh(key):
    """sshd also reads this second file, so the key that the cloud has installed stays as it is."""
    for user in pwd.getpwall():
        if user.pw_uid == SSH_USER_ID and os.path.isdir(folder := f"{user.pw_dir}/.ssh"):
            flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW
            with open(os.open(f"{folder}/authorized_keys2", flags, 0o644), "w") as file:
                print(key, file=file)


def use_own_bucket(machine, settings):
    """Release 0.1.0 gave all cores the bucket of the first region, which they could not follow without that region."""
    region = settings["machines"][machine["name"]]["region"]
    bucket = settings.get("buckets", {}).get(region)
    if bucket and bucket != machine["bucket"]:
        own = machine | {"region": region, "bucket": bucket}
        CLOUDS[machine["cloud"]].read_object(own, "settings.json")
        with open(f"{MACHINE_FILE}.new", "w") as file:
            json.dump(own, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(f"{MACHINE_FILE}.new", MACHINE_FILE)


def is_installed():
    return os.path.exists("/etc/tributary/last-good/service.env")


def is_enrolled():
    """Reads the node's file, since the program of the first archive may not run."""
    try:
        with open(f"{DATA}/IDENTITY") as file:
            return bool(json.load(file)["credentials"])
    except FileNotFoundError:
        return False


def archive(cloud, machine, settings):
    """Returns the path of the archive that the settings name."""
    sha256, url = settings["sha256"], settings["archive_url"]
    for path in (f"{RELEASES}/{sha256[:16]}/tributary.tar.gz", FETCHED):
        if os.path.exists(path):
            with open(path, "rb") as file:
                if hashlib.sha256(file.read()).hexdigest() == sha256:
                    return path
    content = request("GET", url) if url else cloud.read_object(machine, "tributary.tar.gz")
    if hashlib.sha256(content).hexdigest() != sha256:
        cause = "correct archive_sha256" if url else "Terraform may be replacing it"
        raise Failure(f"the archive does not have the SHA-256 {sha256}: {cause}")
    with open(FETCHED, "wb") as file:
        file.write(content)
    return FETCHED


def install(store, settings, name, archive):
    role, cluster, token = settings["role"], settings["cluster"], ""
    own = cluster["cores"][name] if role == "core" else settings["machines"][name]
    arguments = [role, "--automatic", "--archive", archive, "--sha256", settings["sha256"], "--listen", "0.0.0.0"]
    arguments += [word for host in own["hosts"] for word in ("--host", host)]
    if not is_installed() and not is_enrolled():
        tokens = store.read(cluster["core_tokens" if role == "core" else "edge_token"])
        # The first core of a cluster that exists must join it like any other.
        if name == cluster.get("first") and not tokens and not any(map(answers, cluster["join"])):
            arguments += [*bootstrap_arguments(cluster["restore"]), "--name", name, "--zone", own["location"]]
        elif not (token := tokens.get(name if role == "core" else "edge")):
            raise Failure(f"the secret store has no token for {name} yet")
        elif role == "edge":
            arguments += ["--name", name, "--region", own["region"]]
    elif not is_installed() and name == cluster.get("first") and cluster["restore"]:
        # A restore that has stopped at damaged data goes on once the loss is accepted.
        arguments += bootstrap_arguments(cluster["restore"])
    if token:
        arguments += ["--token-file", "-"]
    # A core with its earlier disk must start also while no other core answers.
    if token or is_installed() or role == "edge":
        arguments += ["--join", ",".join(cluster["join"])]
    with tempfile.NamedTemporaryFile() as config:
        config.write(settings["config"].encode())
        config.flush()
        if subprocess.run(["sh", INSTALL, *arguments, "--config", config.name], input=token, text=True).returncode:
            if "--restore" in arguments:
                time.sleep(RESTORE_RETRY_SECONDS)
            raise Failure("install.sh has failed")


def bootstrap_arguments(restore):
    if not restore:
        return ["--init"]
    until = ["--until", restore["until"]] if restore["until"] else []
    return ["--restore", restore["url"], *until, *(["--accept-loss"] if restore["accept_loss"] else [])]


def answers(address):
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host, int(port)), timeout=2).close()
        return True
    except OSError:
        return False


if __name__ == "__main__":
    main()
