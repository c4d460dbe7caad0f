"""The CPU time and the disk space for the spans of a day, which a new core gets over OTLP as fast as it can."""

import os
import time
from dataclasses import replace

from testing.benchmarks.common import disk_mib, print_comparison, print_comparison_head, written_mib
from testing.benchmarks.scenarios.company.core import PATIENCE_SECONDS, WINDOW, Core
from testing.benchmarks.scenarios.company.data_set import DAY_SET, announce, floor_to
from testing.harness import processes, write_file
from testing.harness.client import CALLS
from testing.harness.traffic import DAY, HOUR

CPU_SHARE = 1 / 2
# What the whole of `day` took on disk before there were aggregates.
MAX_DAY_MIB = 572
# So many seconds of spans in one second are more than a core takes.
UNLIMITED_SPEED = 1_000_000
# By then the last period of eight hours has ended, and each shard has waited long enough to make its runs final.
COMPACTED_AFTER_SECONDS = 11 * HOUR
# One writes the head, and the late runs of a period are merged when two more have added nothing to it.
CHECKPOINTS_UNTIL_COMPACTED = 3
CPU, DISK = "CPU time, s", "the shards on disk once compacted, MiB"


def measure(run):
    seconds = int(run.options.hours * HOUR) if run.options.hours else run.data_set.peer_seconds()
    # No call goes to an address, as in the measurement of `MAX_DAY_MIB`.
    data_set = replace(run.data_set, seconds=seconds, regions=(), without_addresses=True)
    binaries = [None, os.path.abspath(run.options.baseline)] if run.options.baseline else [None]
    results = []
    for number, binary in enumerate(binaries):
        with Core(data_set, run.directory / f"ingest-{number}", binary) as core:
            results.append(send(core))

    print_comparison_head(f"{seconds * data_set.spans_per_second:,} spans", "baseline" if results[1:] else None)
    for what in results[0]:
        print_comparison(what, *(result[what] for result in results))
    what = f"{seconds / HOUR:g} h through OTLP"
    if results[1:]:
        cpu, disk = ([result[key] for result in results] for key in (CPU, DISK))
        run.verdicts.add_comparison(f"{what}: CPU time", *cpu, "the baseline", CPU_SHARE, "s")
        run.verdicts.add_comparison(f"{what}: disk space", *disk, "the baseline", unit="MiB")
    if run.data_set == DAY_SET and seconds == DAY:
        run.verdicts.add_limit(f"{what}: disk space", results[0][DISK], MAX_DAY_MIB, "MiB")


def send(core):
    """Sends the spans up to the present to an empty core without SLOs, and returns its figures."""
    seconds, end = core.data_set.seconds, floor_to(time.time(), WINDOW)
    core.restart()
    core.ctl_text("slo", "apply", write_file(core.directory, "slo.yaml", "{availability: off, latency: off}"))
    announce(f"Sending {seconds} seconds of spans to {core.binary}; {core.progress} shows how far they are")
    began = time.monotonic()
    send_spans(core, end - seconds, end)
    figures = {"sending, s": time.monotonic() - began}
    core.await_compaction()
    figures |= {CPU: core.cpu_seconds(), "peak memory, MiB": core.memory_mib("VmHWM")}
    figures["requests that were refused"] = core.counters("^tributary_edge_requests_refused_total")
    core.await_total(f"sum(increase({CALLS}[{seconds}s]))", seconds * core.data_set.spans_per_second, end)
    written = restart_cleanly(core)
    figures["the shards on disk at the end of the day, MiB"] = disk_mib(core.data / "shards")
    core.set_clock(end + COMPACTED_AFTER_SECONDS)
    written += restart_cleanly(core)
    for _ in range(CHECKPOINTS_UNTIL_COMPACTED):
        later = floor_to(core.now(), WINDOW) - WINDOW
        send_spans(core, later - WINDOW, later)
        core.await_total(f"sum(increase({CALLS}[{WINDOW}s]))", WINDOW * core.data_set.spans_per_second, later)
        written += restart_cleanly(core)
    figures[DISK] = disk_mib(core.data / "shards")
    run_bytes = core.counters_by("tributary_store_data_bytes", "content")
    # An edge sends a limited number of exemplars with each window, so a slower run keeps more of them.
    figures["exemplars before compression, MiB"] = run_bytes.get("exemplars", 0) / 2**20
    return figures | {"bytes written for each byte stored": (written + written_mib(core)) / figures[DISK]}


def send_spans(core, start, end, in_flight=1):
    core.progress.write_text(str(start))
    command = core.sender_command(f"--speed={UNLIMITED_SPEED}", f"--until={end}", f"--in-flight={in_flight}")
    processes.run(command, env=os.environ | core.environment, timeout=None)


def restart_cleanly(core):
    """Lets the core write its head to the tables and compact them. Returns the MiB that its last process wrote."""
    written = written_mib(core)
    core.process.terminate()
    core.process.wait(PATIENCE_SECONDS)
    core.restart()
    core.await_compaction()
    return written
