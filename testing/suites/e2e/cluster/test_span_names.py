"""A service with ids in its span names gets templates, and an operator sees and changes them."""

import itertools
import time

from testing.harness import traffic
from testing.harness.client import CALLS, by_label, total
from testing.harness.waiting import eventually

TEMPLATE = "GET /orders/*"


def test_templates_are_proposed_applied_and_corrected(exposed):
    core, edge = exposed.tenant_clients("ids", metrics={"templates": "propose"})
    sender = traffic.Sender(edge)
    ids = itertools.count(1000)

    def ctl(*arguments):
        return exposed.cores[0].ctl(*arguments, "--tenant", "ids")

    def send(names, age=0, version=""):
        sender.add_names("web", names, int(time.time()) - age, [("service.version", version)])
        sender.flush()

    def states():
        send(f"GET /orders/{next(ids)}" for _ in range(300))
        return {template["text"]: template["state"] for template in ctl("template", "list")}

    send(["GET /orders/1"] * 100, age=traffic.HOUR)
    assert eventually(states, 180, every=1) == {TEMPLATE: "proposed", "GET /orders/1": "kept"}
    web = core.api("status/cardinality")["data"]["services"][0]
    assert (web["name"], web["label"], web["setting"]) == ("web", "span_name", "metrics.templates: apply")
    calls = ctl("cardinality")["metrics"][0]
    assert (calls["name"], calls["series"]) == (CALLS, 20 * calls["label_sets"])

    names = ["GET /orders/1", "GET /orders/1000", "GET /orders/1000/items"]
    exposed.apply_tenant("ids")
    exposed.await_tenant_registry()
    send(names[:2], version="applied")
    ctl("template", "correct", "--service", "web", TEMPLATE, "GET /orders/*/items")
    exposed.apply_tenant("ids", limits={"concurrent_queries": 4})
    exposed.await_tenant_registry()
    send(names, version="corrected")
    core.await_total(f"sum(increase({CALLS}[2h]))", sender.sent)

    def counted(version):
        return set(by_label(core.query(f'{CALLS}{{service_version="{version}"}}'), "span_name"))

    assert total(core.query(f'{CALLS}{{span_name="{TEMPLATE}"}}')) == 1
    assert counted("applied") == {"GET /orders/1", TEMPLATE}
    assert counted("corrected") == {"GET /orders/1", "GET /orders/1000", "GET /orders/*/items"}
    ctl("template", "delete", "--service", "web", TEMPLATE, "GET /orders/*/items")
    assert "pinned" not in states().values()
    exposed.cores[0].ctl("tenant", "delete", "ids", "--force")
