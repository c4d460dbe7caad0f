"""The span metrics on port 8889, as a real Prometheus scrapes them."""

import gzip
import random
import time

import pytest

from testing.harness import otlp, processes, tools
from testing.harness.client import CALLS, LATENCY, labels, total
from testing.harness.ports import API, SPAN_METRICS
from testing.harness.prometheus import prometheus, scrape_config
from testing.harness.server import quick
from testing.harness.waiting import eventually

OPEN_METRICS = "application/openmetrics-text; version=1.0.0"
ODD_NAME = 'say "no" \\ twice\nand größe 水 \t {le="1"} \r \x00 \x7f \x01'


@pytest.fixture(scope="module")
def config():
    return quick(edge={"external_labels": {"region": "north"}, "dimensions": ["http.route"]})


@pytest.fixture(scope="module", autouse=True)
def first_scrape(server):
    """The node keeps totals from its first scrape on, so that scrape has to precede all spans."""
    return scrape(server)


@pytest.fixture(scope="module")
def scraper(server, directory):
    """A Prometheus that has scraped several different totals while spans arrived."""
    with prometheus(directory, scrape_config("tributary", server.port(SPAN_METRICS), honor_labels=True)) as scraper:
        draw, totals = random.Random(5), set()

        def has_seen_enough():
            otlp.send(server, [random_span(draw) for _ in range(draw.randrange(1, 20))], otlp.PROTOBUF)
            totals.add(total(scraper.query(f"sum({CALLS})")))
            return len(totals) > 4

        eventually(has_seen_enough, every=0.5)
        yield scraper


def random_span(draw):
    service, name = draw.choice(("cart", ODD_NAME)), draw.choice(("GET /", ODD_NAME))
    end_ns = time.time_ns() - draw.choice((0, 0, 0, 30 * 10**9))
    duration_ns = draw.choice((0, 2_000_000, int(draw.lognormvariate(17, 2)), 20 * 10**9))
    return otlp.Span(service, name, end_ns, duration_ns, kind=draw.randrange(6), status=draw.choice((0, 0, 0, 1, 2)))


def scrape(server, **headers):
    reply = server.request(SPAN_METRICS, "GET", "/metrics", headers=headers)
    assert reply.status == 200
    return reply


def series(reply):
    """{series as written: value}. Each series must appear once, below the type of its family."""
    found, family = {}, None
    for line in reply.body.decode().removesuffix("\n").split("\n"):
        if line.startswith("# TYPE "):
            family = line.split()[2]
        elif not line.startswith("#"):
            key, value = line.rsplit(" ", 1)
            assert key not in found and key.startswith(family)
            found[key] = float(value)
    return found


def comparable(answer):
    """Leaves out the labels that a scrape adds, and reads `le` as a number, since some versions reformat it."""

    def key(pairs):
        kept = {name: float(value) if name == "le" else value for name, value in pairs}
        return labels({name: value for name, value in kept.items() if name not in ("job", "instance")})

    return {key(pairs): value for pairs, value in answer.items()}


def test_new_node_exposes_no_series(server, first_scrape):
    assert series(first_scrape) == {}
    assert server.request(SPAN_METRICS, "GET", "/").status == 404


def test_acknowledged_spans_are_exposed_at_once_with_their_dimensions(server):
    assert otlp.post(server, otlp.as_json(otlp.spans(3, "routed", "GET /buy"), {"http.route": "/buy"})).status == 200
    prefix = CALLS + '{http_route="/buy",region="north",service_name="routed",'
    assert [value for key, value in series(scrape(server)).items() if key.startswith(prefix)] == [3]


@pytest.mark.parametrize("name", [CALLS, LATENCY, LATENCY.replace("bucket", "sum"), LATENCY.replace("bucket", "count")])
def test_prometheus_has_the_same_values_as_the_api(server, scraper, name):
    server.await_total(CALLS, server.counters("^tributary_edge_spans_accepted_total$"))
    expected = comparable(server.query(name))

    def agrees():
        assert comparable(scraper.query(name)) == expected
        return expected

    eventually(agrees, every=1)


def test_prometheus_finds_no_invalid_samples(scraper):
    own_metrics = scraper.request(API, "GET", "/metrics").body.decode().splitlines()
    for problem in ("duplicate_timestamp", "out_of_order", "out_of_bounds"):
        assert f"prometheus_target_scrapes_sample_{problem}_total 0" in own_metrics
    eventually(lambda: [target["health"] for target in scraper.api("targets")["data"]["activeTargets"]] == ["up"])


def test_default_format_is_text_that_promtool_accepts(server, scraper):
    reply = scrape(server)
    assert reply.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert reply.headers["transfer-encoding"] == "chunked"
    done = processes.run([tools.promtool(), "check", "metrics"], input=reply.body.decode())
    assert done.stdout + done.stderr == ""


def test_gzip_gives_the_same_text(server, scraper):
    reply = scrape(server, **{"Accept-Encoding": "gzip"})
    assert reply.headers["content-encoding"] == "gzip" and gzip.decompress(reply.body) == scrape(server).body


def test_openmetrics_has_the_same_series(server, scraper):
    reply = scrape(server, Accept=f"{OPEN_METRICS};q=0.8,*/*;q=0.1")
    assert reply.headers["content-type"].startswith(OPEN_METRICS)
    assert reply.body.endswith(b"\n# EOF\n") and series(reply) == series(scrape(server))


def test_scrapes_are_counted(server):
    with server.counters_rise("^tributary_scrape_duration_seconds_count$"):
        scrape(server)
    assert server.counters("^tributary_scrape_requests_refused_total$") == 0


def test_node_stops_cleanly_while_it_is_scraped(server, scraper):
    assert server.stop() == 0
