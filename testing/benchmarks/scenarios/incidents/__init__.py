"""Twenty faults in a real application, and whether the first root that Tributary names for each is right.

The last table says for each requirement whether it holds, and the exit code is 1 unless all do. It needs root.
"""

import os
import time
from pathlib import Path

from testing.benchmarks.scenarios.incidents import faults, findings, report, trial
from testing.benchmarks.scenarios.incidents.recording import Recording
from testing.harness.server import Server


def add_arguments(parser):
    parser.add_argument("--seed", type=int, default=1, help="decides on the faults, their targets and their strengths")
    parser.add_argument("--copies", type=int, default=4, help="the copies of the application that share the faults")
    parser.add_argument("--record", type=Path, metavar="FOLDER", help="a new folder for the recording")
    parser.add_argument("--replay", type=Path, metavar="FOLDER", help="sends a recording as history, and scores that")
    parser.add_argument("--time-scale", type=float, default=1, help="multiplies the durations of faults and calm times")
    parser.add_argument("--kinds", nargs="+", choices=faults.KINDS, help="one fault of each, in place of the twenty")


def main(options, directory, running):
    server = running.enter_context(Server(directory / "tributary"))
    server.start()
    if options.replay:
        recording = Recording(options.replay)
        found = findings.from_history(server, shift_seconds=recording.replay(server))
    else:
        recording = Recording(options.record or default_folder(options.seed))
        recording.folder.mkdir(parents=True)
        print(f"The recording is in {recording.folder}.", flush=True)
        trial.run(options, server, recording, directory)
        found = findings.from_polls(recording.polls())
    return 0 if report.print_report(recording, found) else 1


def default_folder(seed):
    return Path(os.environ["TRIBUTARY_CACHE"], "incidents", f"seed-{seed}-{time.strftime('%Y%m%d-%H%M%S')}")
