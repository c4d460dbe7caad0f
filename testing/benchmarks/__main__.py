"""Runs one benchmark. `NAME --help` lists its options."""

import argparse
import contextlib
import importlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from testing import builds
from testing.benchmarks.common import print_header

NAMES = (
    "accuracy",
    "spans",
    "forwarding",
    "sampling",
    "company",
    "storage",
    "remote-write",
    "failover",
    "backup",
    "recovery",
    "many-edges",
    "many-tenants",
    "catch-up",
    "catch-up-peers",
    "local-copy",
    "latencies",
    "noisy-neighbour",
    "incidents",
    "templates",
    "soak",
)
# The benchmarks of the crate in microbenchmarks/.
IN_RUST = {
    "hot-path": "Decoding and counting spans on one thread, without a network.",
    "store-bytes": "Bytes on disk of the store alone, by kind of file.",
    "root-causes": "The roots that are named for 60 recorded faults in quiet and wide systems.",
    "false-alarms": "Incidents that are found in two weeks of a healthy company.",
}


def main():
    if sys.argv[1:] and sys.argv[1] in IN_RUST:
        return subprocess.call([builds.provide(sys.argv[1]), *sys.argv[2:]])

    parser = argparse.ArgumentParser(prog="python -m testing.benchmarks", description=__doc__)
    choices = parser.add_subparsers(dest="name", metavar="NAME")
    modules = {name: importlib.import_module(f"{__package__}.scenarios.{name.replace('-', '_')}") for name in NAMES}
    for name, module in modules.items():
        own = choices.add_parser(name, help=module.__doc__.splitlines()[0], description=module.__doc__)
        if hasattr(module, "add_arguments"):
            module.add_arguments(own)
    for name, text in IN_RUST.items():
        choices.add_parser(name, help=text)
    options = parser.parse_args()
    if not options.name:
        return parser.print_help()

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Also ends the processes of the benchmark.
    os.environ.update(builds.variables(getattr(modules[options.name], "BUILDS", ["optimised", "generator"])))
    print_header(" ".join(sys.argv[1:]))
    with tempfile.TemporaryDirectory(prefix="tributary-benchmark-") as directory, contextlib.ExitStack() as running:
        return modules[options.name].main(options, Path(directory), running)


try:
    sys.exit(main())
except builds.BuildFailed as error:
    sys.exit(str(error))
