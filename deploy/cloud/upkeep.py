"""What the cores do for their cluster every minute: they keep the operator key and the join tokens in the secret store.

Each core has a token with its name, so one that has lost its disk takes its earlier place. All edges share one token
for any region, so the cores need not know them.
"""

import hashlib
import json
import os
import subprocess
import time

from web import Failure

DATA = "/var/lib/tributary"
PROGRAM = "/opt/tributary/good/bin/tributary"
KEY_FILE = f"{DATA}/operator.key"
TOKEN_DAYS = 30
EDGE_TOKEN_USES = 1000
# The exit codes with which `tributary ctl status` prints the status of a degraded or an unhealthy cluster.
NOT_HEALTHY = 3, 4


class KeyRefused(Failure):
    pass


def keep_up(store, cluster, name):
    """Runs on each core. Only the leader of the cluster metadata's Raft group changes settings and writes tokens."""
    key = operator_key(store, cluster, name)
    status = ctl(key, "status")
    if not any(core["leads_metadata"] and core["node"] == status["node"] for core in status["cores"]):
        return
    round_trip = f"{cluster['max_round_trip_ms']}ms"
    if ctl(key, "settings", "show")["cluster.max_round_trip"] != round_trip:
        ctl(key, "settings", "set", "cluster.max_round_trip", round_trip)
    stored, ca = store.read(cluster["operator_key"]), ctl(key, "ca", "show")["certificate"]
    if stored["ca"] != ca:
        store.write(cluster["operator_key"], {**stored, "ca": ca})
        print("The secret store has the rotated CA.")
    renew_tokens(store, key, cluster["core_tokens"], "core", cluster["cores"])
    edge = {"location": "*", "hosts": [], "tenants": sorted(cluster.get("edge_tenants", []))}
    renew_tokens(store, key, cluster["edge_token"], "edge", {"edge": edge})


def operator_key(store, cluster, name):
    """The first core publishes a new operator key if there is none, or if it was revoked."""
    key = store.read(cluster["operator_key"]).get("key")
    if name == cluster["first"] and (not key or is_revoked(key, cluster["join"])):
        ctl("", "key", "recover")
        key = publish_key(store, cluster)
        print("The secret store has a new operator key.")
    if not key and os.path.exists(KEY_FILE):
        # The secrets were lost with the first region, whose new core needs a token from this cluster.
        key = publish_key(store, cluster)
    if not key:
        raise Failure(f"the secret store has no operator key yet, which {cluster['first']} puts there")
    # With this file, `tributary ctl` works on each core.
    with open(os.open(KEY_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w") as file:
        print(key, file=file)
    return key


def publish_key(store, cluster):
    with open(KEY_FILE) as own, open(f"{DATA}/ca.pem") as ca:
        key = own.read().strip()
        store.write(cluster["operator_key"], {"key": key, "ca": ca.read()})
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


def renew_tokens(store, key, secret, role, wanted):
    """Replaces the tokens that are used up or revoked, no longer fit their machine or CA, or are half expired."""
    usable = {token["id"]: token for token in ctl(key, "token", "list")}
    ca = ctl(key, "ca", "show")["sha256"]
    stored, tokens, replaced = store.read(secret), {}, []
    for name, machine in wanted.items():
        known = usable.get(hashlib.sha256(stored.get(name, "").rpartition(".")[2].encode()).hexdigest()[:12])
        fits = known and (known["location"], known["hosts"]) == (machine["location"], machine["hosts"])
        tenants = machine.get("tenants") or None
        fits = fits and (known.get("scope") or {}).get("tenants") == tenants
        if fits and ca in stored[name] and known["expires_ms"] / 1000 > time.time() + TOKEN_DAYS * 86400 / 2:
            tokens[name] = stored[name]
            continue
        replaced += [known["id"]] if known else []
        options = ["--name", name, "--zone"] if role == "core" else [f"--uses={EDGE_TOKEN_USES}", "--region"]
        options += [machine["location"], *(f"--host={host}" for host in machine["hosts"])]
        options += [f"--tenant={tenant}" for tenant in tenants or []]
        tokens[name] = ctl(key, role, "token", "--ttl", f"{TOKEN_DAYS}d", *options)["token"]
    if tokens != stored:
        store.write(secret, tokens)
        renewed = [name for name in tokens if tokens[name] != stored.get(name)]
        print(f"The secret store has new tokens for {', '.join(renewed)}.")
    for token in replaced:
        ctl(key, "token", "revoke", token)


def ctl(key, *words):
    environment = {**os.environ, "TRIBUTARY_API_KEY": key, "TRIBUTARY_DATA": DATA}
    done = subprocess.run([PROGRAM, "ctl", *words, "-o", "json"], env=environment, capture_output=True, text=True)
    if done.returncode not in (0, *NOT_HEALTHY):
        kind = KeyRefused if "'tributary ctl key recover'" in done.stderr else Failure
        raise kind(f"'tributary ctl {' '.join(words[:2])}' has failed: {done.stderr.strip()}")
    return json.loads(done.stdout)
