"""A tenant that sends an expensive request is told which limit it exceeds, and another tenant is not affected."""

import time

import pytest

from testing.harness import attacks, otlp, remote_write, write_file
from testing.harness.client import total
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.ports import API
from testing.harness.server import quick

# Each attack, with a part of the error that it must cause.
ATTACKS = {
    attacks.long_labels_on_every_day: "write_decoded_bytes",
    attacks.before_1970: "older than the tenant's retention",
    attacks.growing_label: "result_label_length",
    attacks.deep_query: "query_operators",
    attacks.slow_regex: "regex_classes",
    attacks.large_regexes: "regex",
    attacks.many_deletes: "selectors",
}


@pytest.fixture(scope="module")
def cluster(directory):
    with Cluster(directory, "a", **quick(listen=EXPOSED)) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def noisy(cluster):
    return cluster.tenant_clients("noisy", limits={"labels_per_series": 2})[0]


@pytest.fixture(scope="module", autouse=True)
def shop(cluster):
    [shop] = cluster.tenant_clients("shop")
    remote_write.write_samples(shop, [({"__name__": "sold"}, time.time(), 1)])
    return shop


@pytest.mark.parametrize("attack", ATTACKS)
def test_error_names_the_limit(noisy, attack):
    reply = attack(noisy)
    assert reply.status in (400, 413, 422) and ATTACKS[attack] in reply.body.decode()


def test_limit_of_a_tenant_rejects_one_series_of_a_request_and_is_reported(noisy):
    wide, narrow = {"__name__": "m", "a": "1", "b": "2"}, {"__name__": "m"}
    reply = remote_write.post(noisy, b"".join(attacks.series(labels, [attacks.now_ms()]) for labels in (wide, narrow)))
    assert reply.status == 400 and b"3 labels in a series exceed the limit labels_per_series of 2" in reply.body
    noisy.await_total("count(m)", 1)
    assert noisy.api("status/rejections")["data"]["labels_per_series"] == 1
    assert "labels_per_series" in noisy.log.read_text()


def test_rejected_otlp_logs_are_logged_once_and_shown_only_to_their_tenant(noisy, shop):
    for _ in range(3):
        assert otlp.post(noisy, otlp.logs_protobuf(2), otlp.PROTOBUF, "/v1/logs").status == 200
    assert noisy.api("status/rejections")["data"]["otlp_logs"] == 6
    assert shop.api("status/rejections")["data"] == {}
    assert noisy.log.read_text().count("otlp_logs") == 1


@pytest.mark.long(minutes=1)
def test_series_with_a_sample_every_100_ms_is_read_back_after_a_checkpoint(cluster, noisy):
    assert attacks.dense_series(noisy).status == 204
    noisy.await_total("count_over_time(dense[1d])", attacks.DENSE_SAMPLES)
    operator = noisy.with_key(cluster.key_file.read_text().strip(), noisy.tls)
    assert operator.request(API, "POST", "/api/v1/admin/tsdb/checkpoint").status == 204
    assert total(noisy.query("count_over_time(dense[1d])")) == attacks.DENSE_SAMPLES


def test_other_tenant_is_answered_while_one_holds_all_connections(noisy, shop):
    with attacks.idle_connections(noisy):
        assert total(shop.query("count_over_time(sold[1h])")) == 1


def test_ctl_explain_needs_an_api_key_of_the_tenant(cluster, monkeypatch):
    [core], explain = cluster.cores, ("explain", "cart", "--tenant", "shop")
    assert "key of the tenant" in core.ctl_refusal(*explain)
    key = cluster.create_key("reader", "--tenant=shop", "--scope=read")
    monkeypatch.setattr(cluster, "key_file", write_file(cluster.directory, "shop.key", key))
    assert core.ctl(*explain)["requests"] == 0
