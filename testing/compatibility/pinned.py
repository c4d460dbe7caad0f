"""Builds the commit of the release before this version, once on each machine."""

import os
import re
import shutil
import tempfile

from testing.compatibility import RELEASES, earlier_releases
from testing.harness import ROOT, processes, tools

# `.ci/full` runs in a copy that has no history.
REPOSITORY = os.environ.get("TRIBUTARY_CHECKOUT", ROOT)


def previous_binary():
    commit = _previous_commit()
    return tools.installed(f"tributary-{commit}", lambda home: _build(commit, home)) / "optimised/release/tributary"


def previous_archive(binary, folder):
    """Packs the previous release's binary with the installer and the script `pack` of that release."""
    _extract(_previous_commit(), folder / "source")
    library = re.search(r"librocksdb\S* => (\S+)", processes.run(["ldd", binary]).stdout)
    flags = "--without-image", *(("--rocksdb", library[1]) if library else ())
    processes.run([folder / "source/deploy/dist/pack", *flags, binary, folder], timeout=None)
    [archive] = folder.glob("*.tar.gz")
    return archive


def _previous_commit():
    assert earlier_releases(), f"{RELEASES} has no earlier release: testing/README.md says how to record one"
    return (earlier_releases()[-1] / "commit").read_text().strip()


def _build(commit, home):
    """The build has a target folder of its own, and finds the compiled dependencies in the shared build folder."""
    _extract(commit, home / "source")
    environment = os.environ | {"CARGO_TARGET_DIR": str(home)}
    if environment.get("ROCKSDB_LIB_DIR") == environment["ROCKSDB_PREBUILT_DIR"]:
        # The commit's own .ci/env sets both again, for its version of RocksDB.
        del environment["ROCKSDB_LIB_DIR"]
        environment["RUSTFLAGS"] = environment.get("RUSTFLAGS", "").partition(" -Clink-arg=-Wl,-rpath,$ORIGIN")[0]
    tools.run(["make", "optimised", "CARGO_FLAGS=--locked"], cwd=home / "source", env=environment)
    shutil.rmtree(home / "source")


def _extract(commit, folder):
    assert processes.run(["git", "cat-file", "-e", commit], cwd=REPOSITORY, fails=None).returncode == 0, (
        f"the repository lacks the commit {commit} of the previous release: in a shallow clone, run "
        "`git fetch --unshallow`, or name a binary of that release in TRIBUTARY_PREVIOUS_BIN"
    )
    with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
        processes.run(["git", "archive", "--output", archive.name, commit], cwd=REPOSITORY)
        shutil.unpack_archive(archive.name, folder)
