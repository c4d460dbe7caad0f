"""A user's session that has ended stays ended."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.issuer import cookie
from testing.harness.ports import API
from testing.harness.server import quick
from testing.harness.waiting import eventually

READ = "GET", "/api/v1/status/config"
REFRESH = "POST", "/auth/refresh"
SIGN_OUT = "POST", "/auth/logout"


@pytest.fixture(scope="module")
def config(issuer):
    return quick(listen=EXPOSED, **issuer.config({"platform": {"operator": "full"}}))


@pytest.fixture(scope="module")
def replies_without_quorum(directory, config, issuer):
    """The replies of a core that has restarted alone. Each request waits 15 s for a quorum, so they run together."""
    with Cluster(directory, "ab", **config) as cluster, ThreadPoolExecutor() as pool:
        cluster.start()
        cluster.settle()
        other, core = cluster.cores
        ended, valid = browser(core, issuer, "ended"), browser(core, issuer, "valid")
        assert [ended.request(API, *request).status for request in (READ, SIGN_OUT, READ)] == [200, 204, 401]
        other.kill()
        core.kill()
        core.start()
        read = pool.submit(ended.request, API, *READ)
        return {SIGN_OUT: valid.request(API, *SIGN_OUT), READ: read.result()}


def browser(core, issuer, user):
    """A client with the cookie of a new session."""
    tls = core.cluster.tls()
    return core.with_headers(cookie(issuer.sign_in(core.with_headers({}, tls), "platform", sub=user)), tls)


def test_restarted_core_does_not_accept_the_cookie_of_a_user_who_has_signed_out(replies_without_quorum):
    assert replies_without_quorum[READ].status in (401, 503)


def test_sign_out_without_a_quorum_fails_but_deletes_the_cookie(replies_without_quorum):
    reply = replies_without_quorum[SIGN_OUT]
    assert reply.status == 503
    assert "tributary-session=; Max-Age=0;" in reply.headers.get("set-cookie", "")


def test_rotation_of_the_ca_ends_a_session_whose_refresh_is_under_way(tmp_path, config, issuer, monkeypatch):
    def rotate_and_exchange(token):
        core.ctl("ca", "rotate")
        eventually(lambda: user.request(API, *READ).status == 401)
        return exchange(token)

    with Cluster(tmp_path, "a", **config) as cluster:
        cluster.start()
        [core] = cluster.cores
        user, exchange = browser(core, issuer, "refreshing"), issuer.exchange
        assert user.request(API, *REFRESH).status == 204
        monkeypatch.setattr(issuer, "exchange", rotate_and_exchange)
        reply = user.request(API, *REFRESH)
    assert reply.status == 401 and b"has ended" in reply.body
    assert "set-cookie" not in reply.headers
