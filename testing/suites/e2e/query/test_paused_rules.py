"""Rules that are paused by an operator, or because they use up the memory of a real process."""

import time

from testing.harness import write_file
from testing.harness.alerts import rule_group
from testing.harness.client import total
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

MEMORY_MIB = 384
BEAT = {"groups": [rule_group("beat", "1s", {"record": "beat", "expr": "vector(time())"})]}


def apply(server, tenant, name, content):
    write_file(server.directory, name, content)
    server.ctl("rule", "apply", name, "--tenant", tenant)


def await_beat(server, tenant):
    client, now = server.with_headers({"X-Scope-OrgID": tenant}, None), time.time()
    eventually(lambda: total(client.query("beat")) > now)


def pauses(server, tenant):
    return server.ctl("rule", "list", "--tenant", tenant)["pauses"]


def test_rules_that_use_up_the_memory_twice_are_paused_and_kills_pause_nothing(tmp_path):
    annotations = {f"x{number}": '{{printf "%65000d" 1}}' for number in range(100)}
    alerts = [{"alert": f"A{number}", "expr": "vector(1)", "annotations": annotations} for number in range(130)]
    with Server(tmp_path, config=quick(memory=f"{MEMORY_MIB}MiB")) as server:
        server.start()
        for tenant, limits in ("shop", {"alert_bytes": 1_000_000_000}), ("bank", {}):
            server.ctl("tenant", "apply", write_file(tmp_path, "tenant.yml", {"name": tenant, "limits": limits}))
            apply(server, tenant, "beat.yml", BEAT)
        for _ in range(2):
            await_beat(server, "shop")
            server.kill()
            server.start()
        await_beat(server, "shop")

        apply(server, "shop", "large.yml", {"groups": [rule_group("large", "1s", *alerts)]})
        for _ in range(2):
            # The test does what the kernel would do in a container.
            eventually(lambda: server.memory_mib("VmRSS") > MEMORY_MIB * 1.25, every=0.02)
            server.kill()
            server.start()
        await_beat(server, "bank")
        [pause] = pauses(server, "shop")
        assert "crash the cores (out of memory)" in pause and pauses(server, "bank") == []
        assert pause in server.with_headers({"X-Scope-OrgID": "shop"}, None).api("rules")["warnings"]
        eventually(lambda: pause in server.ctl("status")["warnings"])
        assert server.counters_by("tributary_rules_paused", "cause") == {"crash": 1}

        server.ctl("rule", "delete", "large.yml", "--tenant", "shop")
        assert server.ctl("rule", "resume", "--tenant", "shop")["was_paused"]
        await_beat(server, "shop")

        server.ctl("rule", "pause", "--tenant", "bank")
        assert "Paused: the rules of the tenant bank" in server.ctl_text("rule", "list", "--tenant", "bank")
        assert server.ctl("rule", "list", "--tenant", "bank")["evaluator"]
        assert "Paused: the rules" in server.run_ctl("rule", "apply", "beat.yml", "--tenant", "bank").stderr
        assert "no tenant" in server.ctl_refusal("rule", "pause", "--tenant", "nobody")
