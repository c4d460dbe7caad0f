"""One service sends a new name with every span, and another a new version.

Two copies of the data set run side by side. The same services get as many added spans in the other one, but with one
name and one version.
"""

import shutil
import statistics
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from testing.benchmarks.common import print_head, print_row
from testing.benchmarks.scenarios.company import web_ui
from testing.benchmarks.scenarios.company.browser import Browser
from testing.benchmarks.scenarios.company.core import WINDOW, Core
from testing.benchmarks.scenarios.company.data_set import announce
from testing.benchmarks.scenarios.company.sizes import GENERATED
from testing.harness import traffic
from testing.harness.client import CALLS, by_label, total
from testing.harness.traffic import HOUR, MINUTE
from testing.harness.waiting import eventually

OF_NAMES, OF_VERSIONS, OTHER = "svc-003", "svc-005", "svc-009"
SPANS_PER_SECOND = 500  # of each of the two
SECONDS = 10 * MINUTE
MEASURED_SECONDS = 2 * MINUTE
MAX_GROWTH = 1.2


def measure(run):
    original = run.loaded_core.directory
    with ThreadPoolExecutor() as threads:
        calm, exploding = cores = list(threads.map(partial(start_copy, run, original), ("calm", "exploding")))
        announce(f"Sending new names and versions for {SECONDS // MINUTE} minutes")
        senders = [threads.submit(send, calm, lambda: "same"), threads.submit(send, exploding, uuid.uuid4)]
        time.sleep(SECONDS - MEASURED_SECONDS)
        readings = {core: [] for core in cores}
        for _ in traffic.each_second(MEASURED_SECONDS - WINDOW):
            for core in cores:
                readings[core].append((core.memory_mib("VmRSS"), overview_ms(core)))
        _, added = (sender.result() for sender in senders)
    medians = (map(statistics.median, zip(*readings[core])) for core in cores)
    for what, unit, usual, ours in zip(("resident memory", "the overview"), ("MiB", "ms"), *medians):
        run.verdicts.add_comparison(what, ours, usual, f"{usual:,.0f} {unit} without the explosion", MAX_GROWTH, unit)
    check_counts(run, exploding, added)
    print_head("core", "peak memory, MiB", "label sets today", "the report about them, ms")
    for core in cores:
        began = time.monotonic()
        label_sets = core.api("status/cardinality")["data"]["total"]["label_sets"]
        print_row(core.directory.name, core.memory_mib("VmHWM"), label_sets, 1000 * (time.monotonic() - began))
        expected = [OF_NAMES] if core is exploding else []
        found = sorted({template["service"] for template in core.ctl("template", "list")})
        run.verdicts.add(
            f"services with templates, {core.directory.name}", str(found), str(expected), found == expected
        )


def start_copy(run, original, name):
    core = run.running.enter_context(Core(run.data_set, shutil.copytree(original, run.directory / name)))
    run.running.enter_context(core.traffic(run.options.speed))
    core.await_examination()
    return core


def send(core, new_value):
    """Returns the number of spans. Another service gets a new operation in each second."""
    sender = traffic.Sender(core.receivers()[0])
    pod = ("k8s.pod.name", "added")
    for now in traffic.each_second(SECONDS):
        sender.add_names(OF_NAMES, (f"GET /orders/{new_value()}" for _ in range(SPANS_PER_SECOND)), now, [pod])
        for number in range(SPANS_PER_SECOND):
            sender.add_names(OF_VERSIONS, [f"added {number % 20}"], now, [pod, ("service.version", str(new_value()))])
        sender.add_names(OTHER, [f"added {now}"], now, [pod])
        sender.flush()
    return sender.sent


def overview_ms(core):
    began = time.monotonic()
    web_ui.Overview(Browser(core), HOUR).open()
    return 1000 * (time.monotonic() - began)


def check_counts(run, core, added):
    now = time.time()
    eventually(lambda: core.complete_until() > now)
    end = core.complete_until()
    expected = HOUR * run.data_set.spans_per_second + added
    for by in "service_name", "service_version":
        found = total(core.query(f"sum by ({by}) (increase({CALLS}{GENERATED}[1h]))", end))
        run.verdicts.add(f"the spans of an hour by `{by}`", f"{found:,.15g}", f"{expected:,}", found == expected)
    for what, matcher, allowed in (
        ("a name", 'span_name=""', [OF_NAMES]),
        ("any label", 'otel_metric_overflow="true"', [OF_NAMES, OF_VERSIONS]),
    ):
        found = sorted(by_label(core.query(f"sum by (service_name) ({CALLS}{{{matcher}}})"), "service_name"))
        run.verdicts.add(f"services that have lost {what}", str(found), str(allowed), found == allowed)
