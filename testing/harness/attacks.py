"""Small or well-formed requests that can damage a shard, end a node or delay other tenants unless a limit stops them.

Each function takes the attacking tenant's client of a node, and returns the reply. The e2e suite checks that the node
survives each of them, and a benchmark measures what all of them together cost another tenant.
"""

import concurrent.futures
import contextlib
import http.client
import itertools
import socket
import ssl
import struct
import time

from testing.harness import otlp, remote_write
from testing.harness.ports import ADMIN, API
from testing.harness.waiting import DEADLINE_SECONDS

DAY_MS = 86_400_000
DENSE_SAMPLES = 270_000  # more than the 2^18 values of a page of the column codec
FRESH = itertools.count()


def series(labels, times_ms):
    return remote_write.series(labels, ((at, at % 1000) for at in times_ms))


def now_ms():
    return time.time_ns() // 1_000_000


def dense_series(core):
    first = (now_ms() // (DAY_MS // 3) - 1) * (DAY_MS // 3) + 1  # all in one time partition
    times = range(first, first + 100 * DENSE_SAMPLES, 100)
    return remote_write.post(
        core, b"".join(series({"__name__": "dense"}, times[at : at + 10_000]) for at in range(0, len(times), 10_000))
    )


def long_labels_on_every_day(core):
    year = range(now_ms() - 359 * DAY_MS, now_ms(), DAY_MS)
    return remote_write.post(
        core, b"".join(series({"__name__": "long", "a": str(number) * 2_000_000}, year) for number in range(8))
    )


def many_label_names(core):
    at = [now_ms()]
    return remote_write.post(
        core, b"".join(series({"__name__": "names", f"l{next(FRESH)}": "1"}, at) for _ in range(30_000))
    )


def before_1970(core):
    return remote_write.post(core, series({"__name__": "old"}, [-DAY_MS]))


def growing_label(core):
    query = 'label_replace(vector(1), "a", "0123456789", "", "")'
    for _ in range(9):
        query = f'label_join({query}, "a", ""' + ', "a"' * 10 + ")"
    return core.post_form("query", {"query": query})


def deep_query(core):
    return core.post_form("format_query", {"query": ":1e+" * 16_000 + "1"})


def slow_regex(core):
    return core.post_form("format_query", {"query": "{a=~`(?i)" + r"\p{Any}" * 3000 + "`}"})


def large_regexes(core):
    return core.post_form("labels", [("match[]", "m{" + "a=~`x{20000}`," * 64 + "}")] * 100)


def slow_query(core):
    return core.post_form("query", {"query": "max_over_time(quantile_over_time(0.5, vector(time())[3d:1s])[3d:1s])"})


def many_deletes(core):
    return core.post_form("admin/tsdb/delete_series", [("match[]", "a")] * 5000)


def large_groups(edge):
    at = time.time_ns()
    spans = [otlp.Span("s" * 1024, str(next(FRESH)).ljust(1024, "x"), at) for _ in range(11_000)]
    return otlp.post(edge, otlp.as_protobuf(spans), otlp.PROTOBUF)


@contextlib.contextmanager
def idle_connections(core, count=540):
    """Opens more connections than the API's port has, each with one request that shows the key."""

    def connect(_):
        connection = http.client.HTTPSConnection(core.host, core.port(API), timeout=DEADLINE_SECONDS, context=core.tls)
        held.callback(connection.close)
        connection.request("GET", "/api/v1/status/buildinfo", headers=core.headers)
        connection.getresponse().read()

    with contextlib.ExitStack() as held:
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(connect, range(count)))
        yield


@contextlib.contextmanager
def unread_downloads(core, connections=50):
    """Asks for the release 200 times on each HTTP/2 connection, without a key, and with a window of one byte."""

    def frame(kind, flags, stream, payload):
        return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.set_alpn_protocols(["h2"])
    get = b"\x82\x87\x04\x11/tributary.tar.gz"  # HPACK for GET, https and the path
    requests = b"".join(frame(1, 5, stream, get) for stream in range(1, 400, 2))
    with contextlib.ExitStack() as held:
        for _ in range(connections):
            stream = held.enter_context(tls.wrap_socket(socket.create_connection((core.host, core.port(ADMIN)), 20)))
            stream.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, struct.pack(">HI", 4, 1)) + requests)
        yield
