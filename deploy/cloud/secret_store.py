"""The secrets of a cluster in the cloud's secret store, and the files in which a node finds its own.

The operator's secret holds JSON with `key` and `ca`, and those for tokens hold JSON with the tokens by name. The secret
of the backup holds its encryption key, that for TLS holds PEM text, and that for OIDC holds the client secret.
"""

import json
import os
import pwd
import secrets

import aws
import credentials
import gcp
from disk import run
from upkeep import DATA
from web import Failure

ETC = "/etc/tributary"


class SecretStore:
    def __init__(self, access):
        self.access = access

    def read_text(self, secret):
        return cloud_of(secret).read_secret(secret, self.access)

    def write_text(self, secret, text):
        cloud_of(secret).write_secret(secret, self.access, text)

    def read(self, secret):
        return json.loads(self.read_text(secret) or "{}")

    def write(self, secret, fields):
        self.write_text(secret, json.dumps(fields))


def cloud_of(secret):
    return aws if secret.startswith("arn:") else gcp


def provide_file(secret, name):
    """Copies a secret that the user keeps into a file. The node reads the file again when it changes."""
    if not (text := SecretStore({}).read_text(secret)):
        raise Failure(f"the secret {secret} has no value yet")
    write_for_node(name, text)


def provide_backup_credentials(access):
    """A core on Google Cloud reaches a bucket on AWS with a token that lasts an hour. Other cores need none."""
    variables = ""
    if access:
        write_for_node("backup.token", credentials.google_identity(access["audience"]))
        variables = f"AWS_ROLE_ARN={access['role_arn']}\nAWS_WEB_IDENTITY_TOKEN_FILE={ETC}/backup.token\n"
    write_for_node("backup.env", variables)


def provide_backup_key(store, cluster, is_first):
    """The first core fills an empty secret: with its own key if the backup has moved, or that of a restored one."""
    secret, restore = cluster["backup"]["key"], cluster["restore"]
    try:
        key = store.read_text(secret)
    except Failure:
        # An outage of the backup's region must not hold up an upgrade.
        if read_for_node("backup.key"):
            return
        raise
    if not key:
        if not is_first:
            raise Failure(f"the secret store has no key for the backup yet, which {cluster['first']} puts there")
        key = read_for_node("backup.key") or (store.read_text(restore["key"]) if restore else secrets.token_hex(32))
        if not key:
            raise Failure(f"the backup in restore_url cannot be read, because its key {restore['key']} is missing")
        store.write_text(secret, key)
    write_for_node("backup.key", key)


def read_for_node(name):
    try:
        with open(f"{ETC}/{name}") as file:
            return file.read()
    except FileNotFoundError:
        return None


def write_for_node(name, text):
    """Replaces a file that only root and the node can read. install.sh may not have created the node's user yet."""
    if read_for_node(name) == text:
        return
    if "tributary" not in [user.pw_name for user in pwd.getpwall()]:
        run(*f"useradd --system --user-group --home-dir {DATA} --shell /usr/sbin/nologin tributary".split())
    with open(os.open(f"{ETC}/{name}.new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o640), "w") as file:
        os.fchown(file.fileno(), 0, pwd.getpwnam("tributary").pw_gid)
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    os.replace(f"{ETC}/{name}.new", f"{ETC}/{name}")
