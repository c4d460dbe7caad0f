"""What the cores keep in the cloud's secret store: the operator's API key, and a token for each machine.

A secret holds JSON: `{"key": ..., "ca": ...}`, or the tokens by the names of their machines. Each token has its
machine's name, so a machine that has lost its disk rejoins the cluster under its earlier name.
"""

import hashlib
import json
import os
import subprocess
import time

import aws
import gcp
from web import Failure

CLOUDS = {"aws": aws, "gcp": gcp}
DATA = "/var/lib/tributary"
PROGRAM = "/opt/tributary/good/bin/tributary"
KEY_FILE = f"{DATA}/operator.key"
TOKEN_DAYS = 30


class KeyRefused(Failure):
    pass


def read(secret):
    return json.loads(CLOUDS[secret["cloud"]].read_secret(secret) or "{}")


def write(secret, fields):
    CLOUDS[secret["cloud"]].write_secret(secret, json.dumps(fields))


def keep_up(settings, name):
    """Runs on each core. Only the leader of the cluster metadata's Raft group writes tokens."""
    key = operator_key(settings, name)
    status = ctl(key, "status")
    if not any(core["leads_state"] and core["node"] == status["node"] for core in status["cores"]):
        return
    usable = {token["id"]: token for token in ctl(key, "token", "list")}
    for wanted in settings["token_secrets"]:
        renew_tokens(key, wanted, usable)
    of_edges = [wanted for wanted in settings["token_secrets"] if wanted["role"] == "edge"]
    forget_lost_disks(key, {f"edge/{name}" for wanted in of_edges for name in wanted["machines"]})


def operator_key(settings, name):
    """The first core publishes a new operator key if there is none, or if it was revoked."""
    key = read(settings["operator_key"]).get("key")
    if name == settings["first"] and (not key or is_revoked(key, settings["join"])):
        ctl("", "key", "recover")
        with open(KEY_FILE) as new, open(f"{DATA}/ca.pem") as ca:
            key = new.read().strip()
            write(settings["operator_key"], {"key": key, "ca": ca.read()})
        print("The secret store has a new operator key.")
    if not key:
        raise Failure(f"the secret store has no operator key yet, which {settings['first']} puts there")
    # With this file, `tributary ctl` works on each core.
    with open(os.open(KEY_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w") as file:
        print(key, file=file)
    return key


def is_revoked(key, cores):
    """Whether this core refuses the key, and no other accepts it. A core with a new disk may not know the key yet."""
    for address in ["localhost:7444", *cores]:
        try:
            ctl(key, "ca", "show", "--address", address)
            return False
        except KeyRefused:
            pass
        except Failure:
            if address == "localhost:7444":
                raise
    return True


def renew_tokens(key, wanted, usable):
    """Replaces the tokens that are used, no longer fit their machine, or have lived for half of their time."""
    stored, tokens = read(wanted["secret"]), {}
    for name, machine in wanted["machines"].items():
        known = usable.get(hashlib.sha256(stored.get(name, "").rpartition(".")[2].encode()).hexdigest()[:12])
        fits = known and (known["location"], known["hosts"]) == (machine["location"], machine["hosts"])
        if fits and known["expires_ms"] / 1000 > time.time() + TOKEN_DAYS * 86400 / 2:
            tokens[name] = stored[name]
            continue
        place = ["--zone" if wanted["role"] == "core" else "--region", machine["location"]]
        place += [f"--host={host}" for host in machine["hosts"]]
        tokens[name] = ctl(key, wanted["role"], "token", "--name", name, "--ttl", f"{TOKEN_DAYS}d", *place)["token"]
    if tokens != stored:
        write(wanted["secret"], tokens)
        renewed = [name for name in tokens if tokens[name] != stored.get(name)]
        print(f"The secret store has new tokens for {', '.join(renewed)}.")


def forget_lost_disks(key, names):
    """An edge with a new disk has a new id. Its earlier one cannot return, and queries would go on waiting for it."""
    edges = [edge for edge in ctl(key, "edge", "list") if edge["name"] in names]
    connected = {edge["name"] for edge in edges if edge["connected"]}
    for edge in edges:
        if edge["name"] in connected and not edge["connected"]:
            ctl(key, "edge", "remove", edge["id"])
            print(f"Queries no longer wait for an earlier disk of {edge['name']}.")


def ctl(key, *words):
    environment = {**os.environ, "TRIBUTARY_KEY": key, "TRIBUTARY_DATA": DATA}
    done = subprocess.run([PROGRAM, "ctl", *words, "-o", "json"], env=environment, capture_output=True, text=True)
    if done.returncode:
        kind = KeyRefused if "'tributary ctl key recover'" in done.stderr else Failure
        raise kind(f"'tributary ctl {' '.join(words[:2])}' has failed: {done.stderr.strip()}")
    return json.loads(done.stdout)
