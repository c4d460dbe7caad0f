"""Two hours of a release with all kinds of load at once, across midnight UTC, and with one fault after the other.

It needs root. The binary is that of `--archive`, or else TRIBUTARY_BIN, or else that of `make dist`. The run goes on
after a violation, and the exit code is 1 unless all requirements hold.
"""

import contextlib
import os
import shutil
import time
from pathlib import Path

from testing import builds
from testing.benchmarks.scenarios.company.data_set import DATA_SETS, announce
from testing.benchmarks.scenarios.soak.alerts import assert_disk_raises_no_alert, check_alerts
from testing.benchmarks.scenarios.soak.dashboards import Viewer
from testing.benchmarks.scenarios.soak.faults import assert_alerts_exist, inject_faults
from testing.benchmarks.scenarios.soak.history import History
from testing.benchmarks.scenarios.soak.report import Report, time_of_day
from testing.benchmarks.scenarios.soak.resources import Resources
from testing.benchmarks.scenarios.soak.rules import Rules
from testing.benchmarks.scenarios.soak.run import Run
from testing.benchmarks.scenarios.soak.samples import Samples
from testing.benchmarks.scenarios.soak.spans import CompanyTraffic, Sdks
from testing.benchmarks.scenarios.soak.traces import Traces
from testing.harness import impairments
from testing.harness.buckets import Azurite
from testing.harness.faults import isolated
from testing.harness.peers.exporters import javascript_sdk
from testing.harness.traffic import MINUTE

BUILDS = "generator", "company-history"


def add_arguments(parser):
    parser.add_argument("--archive", type=Path, help="the .tar.gz of a release")
    parser.add_argument("--minutes", type=float, default=120, help="the duration of the load")
    parser.add_argument("--fault-minutes", type=float, default=7.5, help="the interval between faults")
    # The heads are empty after the start and after midnight, and take 40 minutes to fill. So each of the two quarters
    # whose memory is compared begins half an hour after one of these.
    parser.add_argument("--midnight-minutes", type=float, default=60, help="from the cluster's start to midnight")
    parser.add_argument("--data-set", choices=["day", "tiny"], default="day", help="the history and its traffic")
    parser.add_argument("--sdk-rate", type=int, default=50, help="spans a second of each SDK")
    parser.add_argument("--series", type=int, default=1000, help="remote write series of each edge")
    parser.add_argument("--output", type=Path, help="a new folder for the logs, in place of one in the cache folder")


def main(options, scratch, running):
    assert os.geteuid() == 0, "the soak test needs root, because it partitions the network"
    assert_alerts_exist()
    binary = builds.unpack(options.archive, scratch / "release") if options.archive else builds.provide("release")
    os.environ["TRIBUTARY_BIN"] = str(binary)
    directory = (options.output or Path(os.environ["TRIBUTARY_CACHE"], "soak", time.strftime("%F-%H%M%S"))).resolve()
    directory.parent.mkdir(parents=True, exist_ok=True)
    assert_disk_raises_no_alert(directory.parent)
    directory.mkdir()
    print(f"The binary is that of {options.archive or binary}. The logs are in {directory}.", flush=True)
    javascript_sdk()
    Azurite.install()
    impairments.library()
    history = History(DATA_SETS[options.data_set], scratch, options.midnight_minutes * MINUTE)
    running.enter_context(isolated())

    report = Report(directory)
    with report.check("the run reaches its end"), Run(options, directory, history, report) as run:
        try:
            soak(run)
        except KeyboardInterrupt:
            raise AssertionError("it was interrupted") from None
    with open(directory / "report.md", "w") as file, contextlib.redirect_stdout(file):
        holds = report.print()
    print((directory / "report.md").read_text())
    if holds:
        for data in directory.glob("*/data"):
            shutil.rmtree(data)
    return 0 if holds else 1


def soak(run):
    run.start_cluster()
    company = CompanyTraffic(run)
    rules = Rules(run)
    run.begin()
    sdks = Sdks(run)
    samples = Samples(run)
    traces = Traces(run)
    resources = Resources(run)
    Viewer(run)
    inject_faults(run)
    run.finish()
    for load in company, sdks:
        with run.check("all senders finish"):
            load.finish()
    run.await_delivery()

    announce("Checking the results")
    with run.check("the load crosses midnight UTC") as result:
        result.measured = f"{time_of_day(run.start)} to {time_of_day(run.end)}"
        assert run.start < run.history.midnight < run.end, "change --midnight-minutes"
    check_alerts(run)
    for part in resources, rules, traces:
        part.check()
    stored = company, sdks, samples, traces, rules
    for core in run.cluster.cores:
        for part in stored:
            part.check_stored(core)
    run.check_backup()
    run.stop_cluster()
    with run.check("the backup can be restored"):
        copy = run.restored_copy()
        for part in stored:
            part.check_stored(copy)
