"""This build reads the data folders, the backup and the configuration files of each release in testing/releases."""

import json

import pytest

from testing.compatibility import configuration, releases, scenario, telemetry
from testing.compatibility.installation import Installation
from testing.compatibility.questions import Question
from testing.harness import otlp
from testing.harness.sink import spans_in
from testing.harness.waiting import eventually

pytestmark = pytest.mark.parametrize("release", releases(), ids=lambda release: release.name)


@pytest.fixture
def site(release, tmp_path):
    with Installation(tmp_path, **json.loads((release / "installation.json").read_text())) as site:
        site.unpack(release)
        yield site


def await_answers(site, file, refused_keys=()):
    questions = [Question(**json.loads(line)) for line in file.read_text().splitlines()]
    assert questions
    for question in questions:
        if question.key in refused_keys:
            question.answer = 401
        eventually(lambda question=question: question.check(site) or True)


def received(site, path):
    return [body for own, _, body in site.sink.requests if own == path]


def test_core_gives_the_recorded_answers_and_accepts_the_configuration_files(release, site):
    site.core.start()
    await_answers(site, release / "stored.jsonl")
    eventually(lambda: received(site, "/write"))  # A core that has lost its position would begin at the present.

    # Only a new pair needs an election. A write of another replica would show less, since it wins after 30 s.
    for pair in "snapshot", "log", "new":
        assert telemetry.write_as_replica(site.client("shop"), pair, "a", site.now()) == 204
    eventually(lambda: 'pair="new"' in site.core.log.read_text())
    assert site.core.log.read_text().count("electing a replica") == 1

    for file in sorted((release / "config").iterdir()):
        configuration.load(site.core, file)


def test_edge_delivers_its_backlog_exactly_once(release, site):
    def forwarded(destination):
        return sorted(span.name for body in received(site, f"/{destination}/v1/traces") for span in spans_in(body))

    site.core.start()
    site.point_edges_at(site.core)
    if "local_copy" in site.edge.config:
        calls = f'increase({telemetry.CALLS}{{service_name="recent"}}[3h])'
        site.client("shop", site.edge).await_total(calls, telemetry.SPANS, scenario.START)
    await_answers(site, release / "backlog.jsonl")  # The retry would make up for spans that the journal has lost.
    telemetry.post(site.client("shop", site.edge), "traces", json.loads((release / "last-request.json").read_text()))
    # An error makes tail sampling keep the trace of the span `waiting`.
    error = otlp.spans(1, "web", "error", site.now() * 10**9, trace_id=2, status=2)
    otlp.send(site.client("traced", site.edge), error, otlp.PROTOBUF)
    eventually(lambda: forwarded("all") == ["dropped", "error", "kept", "waiting"])
    # After a kill, tail sampling may pass on the spans of its last seconds again.
    eventually(lambda: set(forwarded("sampled")) == {"error", "kept", "waiting"})
    eventually(lambda: received(site, "/all/v1/logs") and received(site, "/all/v1/metrics"))
    await_backlog(release, site)


def test_backup_is_restored_and_the_edge_adds_its_backlog(release, site):
    site.restore("a")
    await_answers(site, release / "stored.jsonl", refused_keys=["signed-in"])  # A restore signs all users out.
    site.point_edges_at(site.core)
    await_backlog(release, site)


def await_backlog(release, site):
    """A new span arrives after all that the edge had, so nothing can be counted again after the comparison."""
    spans = [otlp.Span("last", f"in every shard {number}", site.now() * 10**9) for number in range(40)]
    otlp.send(site.client("shop", site.edge), spans)
    site.client("shop").await_total(f'{telemetry.CALLS}{{service_name="last"}}', len(spans))
    await_answers(site, release / "backlog.jsonl")
