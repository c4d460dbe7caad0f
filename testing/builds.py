"""The programs that suites and benchmarks need, and how each is built.

They are built before the first test starts, and passed on in environment variables. A variable that is set beforehand
names an existing file, and saves the build.
"""

import os
import shutil
import tarfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testing.compatibility import pinned
from testing.harness import ROOT, buckets, processes, tools
from testing.harness.peers import backends, collector, stores

PRESET = dict(os.environ)
TARGET = Path(os.environ["CARGO_TARGET_DIR"])
TIMEOUT_SECONDS = 3 * 3600


class BuildFailed(Exception):
    pass


@dataclass(frozen=True)
class Build:
    run: Callable[[], object]
    """Builds the program unless it is current, and returns its path."""
    variable: str | None
    first_minutes: int
    """An estimate for two cores and empty caches."""
    later_minutes: int = 0
    """An estimate for a build after a change of the product."""
    after: str | None = None


def make(*arguments):
    if not processes.succeeds(["make", *arguments], TIMEOUT_SECONDS, cwd=ROOT):
        raise BuildFailed(f"make {' '.join(arguments)} has failed")


def made(target, path):
    def run():
        make(*target.split())
        return TARGET / path

    return run


def optimised(program):
    return made(f"optimised PROGRAMS={program}", f"optimised/release/{program}")


def fuzz_targets():
    make("fuzz-targets")
    return TARGET / "fuzz" / processes.run(["rustc", "--print", "host-tuple"]).stdout.strip() / "fuzz"


def dist():
    shutil.rmtree(TARGET / "files", ignore_errors=True)
    make("dist", f"DIST={TARGET / 'files'}")
    return TARGET / "files"


def unpacked_release():
    folder = TARGET / "unpacked"
    shutil.rmtree(folder, ignore_errors=True)
    [archive] = Path(provide("dist")).glob(f"tributary-*-{os.uname().machine}.tar.gz")
    return unpack(archive, folder)


def unpack(archive, folder):
    """Unpacks the archive of a release, and returns the path of its binary."""
    with tarfile.open(archive) as files:
        files.extractall(folder)
    return next(folder.glob("*/bin/tributary"))


BUILDS = {
    # A test gets one of these three as the binary under test.
    "debug": Build(made("debug-binary", "debug/tributary"), "TRIBUTARY_BIN", 5, 1),
    "optimised": Build(optimised("tributary"), "TRIBUTARY_BIN", 16, 3),
    "release": Build(unpacked_release, "TRIBUTARY_BIN", 0, after="dist"),
    "dist": Build(dist, "TRIBUTARY_DIST", 60, 20),
    # The debug build, for tests that need its fault injection. .ci/full does not replace it by the release.
    "injected-panics": Build(made("debug-binary", "debug/tributary"), "TRIBUTARY_BIN", 5, 1),
    "injected-bugs": Build(made("injected-bugs", "injected-bugs/debug/tributary"), "TRIBUTARY_INJECTED_BUGS_BIN", 5, 2),
    "previous": Build(pinned.previous_binary, "TRIBUTARY_PREVIOUS_BIN", 12),
    "chaos": Build(optimised("tributary-chaos"), "TRIBUTARY_CHAOS_BIN", 2),
    "generator": Build(optimised("tributary-bench"), "TRIBUTARY_BENCH_BIN", 1),
    "company-history": Build(optimised("company-history"), "TRIBUTARY_HISTORY_BIN", 1, 1),
    "light-edges": Build(optimised("light-edges"), "TRIBUTARY_LIGHT_EDGES_BIN", 1, 1),
    **{name: Build(optimised(name), None, 1, 1) for name in ("hot-path", "store-bytes", "false-alarms", "root-causes")},
    "fuzz": Build(fuzz_targets, "TRIBUTARY_FUZZ_DIR", 15, 6),
    "tests": Build(made("test-binaries", "debug"), None, 8, 2),
    "sim": Build(made("sim-binary", "sim/debug/tributary-sim"), None, 8, 2),
    # Programs of other projects, which are built once from their Go modules.
    "collector": Build(collector.collector_binary, None, 8),
    "prometheus": Build(stores.prometheus_3_binary, None, 6),
    "victoria-metrics": Build(stores.victoria_binary, None, 2),
    "victoria-logs": Build(backends.victoria_logs_binary, None, 2),
    "jaeger": Build(backends.jaeger_binary, None, 8),
    "hotrod": Build(backends.hotrod_binary, None, 2),
    "fake-gcs-server": Build(buckets.fake_gcs_server, None, 2),
}

_provided = {}


def provide(name):
    """Builds a program at most once in this process, and returns its path."""
    build = BUILDS[name]
    if build.variable in PRESET:
        return os.path.abspath(PRESET[build.variable])
    if name not in _provided:
        _provided[name] = str(build.run())
        _marker(name).touch()
    return _provided[name]


def variables(names):
    """Builds these programs, and returns the environment variables that name them."""
    paths = {name: provide(name) for name in with_predecessors(names)}
    return {BUILDS[name].variable: path for name, path in paths.items() if BUILDS[name].variable}


def with_predecessors(names):
    ordered = []
    for name in names:
        build = BUILDS[name]
        ordered += [build.after, name] if build.after and build.variable not in PRESET else [name]
    return list(dict.fromkeys(ordered))


def expected_seconds(name):
    build = BUILDS[name]
    if build.variable in PRESET:
        return 0
    return 60 * (build.later_minutes if _marker(name).exists() else build.first_minutes)


def _marker(name):
    """A file that exists once the program has been built on this machine."""
    return tools.folder() / f"{name}.built"
