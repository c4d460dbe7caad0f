"""One tenant sends what once broke a node. It is told the limit, and another tenant notices nothing."""
import os

import attacks
import lib
import otlp
from fleet import EXPOSED, Fleet

REFUSED = {
    attacks.long_labels_on_every_day: "write_decoded_bytes",
    attacks.before_1970: "older than the tenant's retention",
    attacks.growing_label: "result_label_length",
    attacks.deep_query: "query_operators",
    attacks.slow_regex: "regex_classes",
    attacks.large_regexes: "regex",
    attacks.many_deletes: "selectors",
}


def walk(report, directory):
    with Fleet(directory, "a", store={"shards": 2}, listen=EXPOSED | {"names": ["localhost"]}) as fleet:
        fleet.start(core := fleet.cores[0])
        fleet.apply_tenant("shop")
        fleet.apply_tenant("noisy", limits={"labels_per_series": 2})
        keys = {name: fleet.create_key(name, "--tenant", name, "--scope", "write,read,delete") for name in ("shop", "noisy")}
        shop, noisy = (core.with_key(key, fleet.tls()) for key in keys.values())
        assert attacks.remote_write(shop, attacks.series({"__name__": "sold"}, [attacks.now_ms()])).status == 204

        for attack, limit in REFUSED.items():
            with report.check(f"{attack.__name__.replace('_', ' ')}: the client is told the limit"):
                reply = attack(noisy)
                assert reply.status in (400, 422) and limit in reply.body.decode(), reply
        with report.check("a tenant's own limit rejects one series of a request, and the API and the log say so"):
            at = [attacks.now_ms()]
            reply = attacks.remote_write(noisy, attacks.series({"__name__": "m", "a": "1", "b": "2"}, at) + attacks.series({"__name__": "m"}, at))
            assert reply.status == 400 and b"3 labels in a series exceed the limit labels_per_series of 2" in reply.body, reply
            lib.eventually(30, lambda: lib.counted(noisy, "count(m)", 1))
            assert noisy.api("status/rejections")["data"]["labels_per_series"] == 1
            assert "labels_per_series" in open(core.log).read()
        with report.check("rejected OTLP logs are logged once, and shown only to their tenant"):
            for _ in range(3):
                assert otlp.post(noisy, otlp.logs_protobuf(2), otlp.PROTOBUF, "/v1/logs").status == 200
            assert (noisy.api("status/rejections")["data"]["otlp_logs"], shop.api("status/rejections")["data"]) == (6, {})
            assert open(core.log).read().count("otlp_logs") == 1
        with report.check("a series with a sample every 100 ms is read back after a checkpoint"):
            assert attacks.dense_series(noisy).status == 204
            lib.eventually(30, lambda: lib.counted(noisy, "count_over_time(dense[1d])", attacks.DENSE_SAMPLES))
            operator = core.with_key(open(fleet.key_flags[1]).read().strip(), fleet.tls())
            assert operator.request(lib.API, "POST", "/api/v1/admin/tsdb/checkpoint").status == 204
            assert lib.total(noisy.query("count_over_time(dense[1d])")) == attacks.DENSE_SAMPLES
        with report.check("the other tenant is answered while one holds all connections"), attacks.idle_connections(noisy):
            assert lib.total(shop.query("count(sold)")) == 1
        with report.check("ctl explain takes the tenant's key, and not the operator's"):
            assert "use a key of the tenant" in core.refusal("explain", "cart", "--tenant", "shop")
            with open(file := os.path.join(directory, "shop.key"), "w") as text:
                text.write(keys["shop"])
            fleet.key_flags = "--key-file", file
            assert core.ctl("explain", "cart", "--tenant", "shop")["requests"] == 0
