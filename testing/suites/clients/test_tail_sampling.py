"""Three edges and three Collectors sample the same traces with the same policies. Each trace reaches all three."""

import collections
import concurrent.futures
import contextlib
import random
import time

import pytest

from testing.harness import otlp, ports
from testing.harness.client import CALLS
from testing.harness.cluster import Cluster
from testing.harness.peers.backends import jaeger
from testing.harness.peers.collector import POLICIES, TAIL_SAMPLING, collector
from testing.harness.sink import Sink
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector", "jaeger")

TRACES, SPANS_PER_TRACE, ARRIVAL_SECONDS, LONG_SECONDS, KILL_SECONDS = 100_000, 6, 60, 240, (30, 250)


@pytest.mark.long(minutes=8)
def test_no_kept_trace_lacks_a_span_and_each_exemplar_leads_to_a_trace(tmp_path):
    with contextlib.ExitStack() as running:
        parts = Sink(), Sink(), jaeger(tmp_path), Cluster(tmp_path, "abc", store={"shards": 4})
        ours, theirs, backend, cluster = map(running.enter_context, parts)
        destinations = {
            "sink": {"endpoint": ours.url, "protocol": "http", "sampled": True},
            "jaeger": {"endpoint": f"http://127.0.0.1:{backend.port(ports.OTLP_GRPC)}", "sampled": True},
        }
        for name in ("eu", "us", "asia"):
            cluster.add_edge(name).config |= {"destinations": destinations}
        cluster.start()
        cluster.apply_tenant("default", tail_sampling={"policies": POLICIES})
        cluster.await_tenant_registry()
        exporters = {"otlphttp": {"endpoint": theirs.url, "compression": "none"}}
        peers = [collector(tmp_path, exporters, batches=True, tail_sampling=TAIL_SAMPLING) for _ in cluster.edges]
        peers = list(map(running.enter_context, peers))
        failed, by_second = plan_traces()
        began = time.time()

        def send(number):
            for second, spans in sorted(by_second[number].items()):
                time.sleep(max(0, began + second - time.time()))
                for span in spans:
                    span.end_ns = time.time_ns()
                body = otlp.as_protobuf(spans)
                for receiver in (peers[number], cluster.edges[number]):
                    otlp.post_until_acknowledged(receiver, body)

        with concurrent.futures.ThreadPoolExecutor() as threads:
            senders = threads.map(send, range(3))
            for edge, second in zip(cluster.edges, KILL_SECONDS):
                time.sleep(max(0, began + second - time.time()))
                edge.kill()
                cluster.start(edge)
            list(senders)

        core = cluster.cores[0]
        core.await_total(f"sum({CALLS})", TRACES * SPANS_PER_TRACE)
        time.sleep(max(0, began + ARRIVAL_SECONDS + 320 - time.time()))  # The Collectors decide after five minutes.
        report("Collectors", theirs, failed)
        whole, incomplete = report("Tributary", ours, failed)
        assert not incomplete and failed <= whole and len(whole) < 0.12 * TRACES
        series = core.api("query_exemplars", query=CALLS, start=began - 60, end=time.time())["data"]
        exemplars = {exemplar["labels"]["trace_id"] for one in series for exemplar in one["exemplars"]}
        eventually(lambda: all(backend.is_up(f"/api/traces/{trace}") for trace in exemplars))
        print(f"Jaeger has the traces of all {len(exemplars)} exemplars")
        assert len(exemplars) > 50


def plan_traces():
    """Returns the ids of the failed traces, and for each edge its spans by the second in which they end.

    One trace in twenty is long. Each edge gets one of its spans at the start, and one at the end.
    """
    failed, by_second = set(), [collections.defaultdict(list) for _ in range(3)]
    for number in range(TRACES):
        trace, start = random.getrandbits(128), random.randrange(ARRIVAL_SECONDS)
        length = LONG_SECONDS if random.random() < 0.05 else 1
        spans = [
            otlp.Span("shop", f"step {at}", 0, random.randrange(10**9), trace_id=trace) for at in range(SPANS_PER_TRACE)
        ]
        if number % 100 == 0:
            random.choice(spans).status = 2
            failed.add(trace)
        for at, span in enumerate(spans):
            by_second[(number + at) % 3][start + at // 3 * length].append(span)
    return failed, by_second


def report(name, sink, failed):
    traces, spans = collections.defaultdict(set), sink.spans()
    for span in spans:
        traces[int.from_bytes(span.trace_id)].add(span.span_id)
    whole = {trace for trace, ids in traces.items() if len(ids) == SPANS_PER_TRACE}
    print(
        f"{name}: {len(traces)} traces, {len(traces) - len(whole)} incomplete; {len(failed & whole)} of {len(failed)}",
        f"failed traces are whole; {len(spans) - sum(map(len, traces.values()))} spans arrived again",
    )
    return whole, traces.keys() - whole
