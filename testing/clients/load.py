"""The load of real exporters on the edges of a cluster, and the verdict on what its cores have of it."""
import os

import install
import judge
import lib  # of the end-to-end walk
import otlp
from senders import HERE, Collector, Sdk

BACK_SECONDS = 60


def clients(share=1):
    """Two Collectors and two SDKs, which send `share` times about 5,000 spans a second."""
    version, binary = install.collector()
    found = [Collector(protocol, version, binary, 30 * share, 60) for protocol in ("grpc", "http")]
    version, interpreter = install.python()
    found.append(Sdk("Python SDK", "http", version, [interpreter, os.path.join(HERE, "sdk.py"), "http"], int(1000 * share)))
    version, _ = install.javascript()
    found.append(Sdk("JavaScript SDK", "http protobuf", version, ["node", os.path.join(HERE, "sdk.cjs"), "protobuf"], int(1000 * share)))
    return found


def start(load, edges, directory):
    for number, client in enumerate(load):
        edge = edges[number % len(edges)]
        client.start({port: edge.port(port) for port in (lib.OTLP_GRPC, lib.OTLP_HTTP)}, directory)


def verdicts(load, edges, cores):
    """Ends the load, prints a table, and returns the number of wrong answers."""
    for client in load:
        client.end_load()
    for client in load:
        client.dropped = client.finish()
    for edge in edges:
        otlp.send(edge, otlp.spans(1, "probe", "last"))
    unsound = 0
    print(f"\n| client | spans sent | {' | '.join(core.name for core in cores)} |\n|---|---|{'---|' * len(cores)}")
    for core in cores:
        last = f'sum({lib.CALLS}{{service_name="probe",span_name="last"}})'
        lib.eventually(BACK_SECONDS, lambda core=core: lib.counted(core, last, len(edges)), every=0.5)
    for client in load:
        words = []
        for core in cores:
            found = judge.judge(core, client.service, client.written(), names_tell_batches=False)
            sound = not found.wrong and not client.dropped and not client.given_up_spans
            unsound += not sound
            words.append("exact" if sound else f"{found.stored:,}, dropped {client.dropped}, given up {client.given_up_spans}, "
                                               f"wrong: {str(found.wrong)[:200]}")  # fmt: skip
        print(f"| {client.name} {client.protocol} | {found.sent:,} | {' | '.join(words)} |", flush=True)
    return unsound
