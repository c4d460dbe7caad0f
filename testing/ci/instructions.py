"""Counts the instructions that a span takes in the benchmark `hot-path`, with Valgrind.

Unlike a time, the count does not depend on the load of the machine. It covers the fingerprint, the walk, the journal's
record and the merge, and leaves out the transport and the kernel.
"""

import os
import re
import tempfile
from pathlib import Path

from testing import builds
from testing.ci.run import Skipped
from testing.harness import processes, tools

REQUESTS, SPANS = 100, 512
# The options of each workload, and its instructions for a span on x86-64. Change a number in the commit that moves it.
WORKLOADS = {
    "attributes in order": (["--groups=1000", "--shuffled=false"], 3002),
    "shuffled attributes with distinct values": (["--groups=1000", "--shuffled=true"], 3228),
    "20,000 label sets": (["--groups=20000", "--shuffled=false"], 3385),
}
# The count varies a little with the seeds of hash tables, and with the CPU's vector instructions.
TOLERANCE = 0.03


def are_as_recorded():
    if os.uname().machine != "x86_64":
        raise Skipped("the counts are those of x86-64")
    tools.require("valgrind")
    have_passed = []
    for name, (options, recorded) in WORKLOADS.items():
        counted = instructions_per_span(options)
        print(f"{counted:6.0f} instructions for a span, and {recorded} are recorded: {name}")
        have_passed.append(abs(counted / recorded - 1) <= TOLERANCE)
    if not all(have_passed):
        print(f"A count has moved by more than {TOLERANCE:.0%}. If that is intended, update {Path(__file__).name}.")
    return all(have_passed)


def instructions_per_span(options):
    """The difference of two runs leaves out the generation of the requests, and the first sight of each label set."""
    few, many = 1, 11
    return (instructions(options, many) - instructions(options, few)) / ((many - few) * REQUESTS * SPANS)


def instructions(options, rounds):
    with tempfile.NamedTemporaryFile("r") as counts:
        valgrind = "valgrind", "--tool=cachegrind", "--cache-sim=no", f"--cachegrind-out-file={counts.name}"
        workload = f"--requests={REQUESTS}", f"--spans={SPANS}", f"--rounds={rounds}", *options
        processes.run([*valgrind, builds.provide("hot-path"), *workload], timeout=600)
        return int(re.search(r"^summary: (\d+)", counts.read(), re.MULTILINE)[1])
