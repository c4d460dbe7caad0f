"""Records the fixtures of the checked-out release in testing/releases, and tests them."""

import argparse
import contextlib
import ctypes
import json
import os
import shutil
import socket
import sys
import tempfile
from pathlib import Path

from testing import builds
from testing.compatibility import RELEASES, configuration, current_version, names, protobuf, scenario
from testing.compatibility.expectations import Expectations
from testing.compatibility.installation import Installation
from testing.harness import ROOT, processes, tools, write_file
from testing.harness.issuer import Issuer

TESTS = "testing/suites/e2e/cluster/test_releases.py", "testing/suites/ci/test_interfaces.py"
CLONE_NEWUTS = 0x04000000
CLONE_NEWUSER = 0x10000000
# A core stores the URL of its backup. This path to the working directory is the same on every machine.
WORKING_DIRECTORY = "/proc/self/cwd"


def main():
    argparse.ArgumentParser("make fixtures", description=__doc__).parse_args()
    release = RELEASES / current_version()
    if release.exists():
        sys.exit(f"{release} exists. Delete it first, but only if that version has not been released.")
    os.environ.update(builds.variables(["debug"]))
    directory = Path(tempfile.mkdtemp(prefix="fixtures-"))
    print(f"Recording in {directory}, where the logs stay after a failure.", flush=True)
    output = directory / "release"
    write_file(output, "commit", processes.run(["git", "rev-parse", "HEAD"], cwd=ROOT).stdout)
    write_file(output, "names.txt", "".join(f"{name}\n" for name in sorted(names.public_names())))
    protobuf.write_descriptors(output / "protobuf.binpb")
    configuration.write(output / "config")
    tools.require("faketime")  # Packages cannot be installed in a user namespace.
    hide_host_name()
    with contextlib.chdir(directory):
        record_data(directory, output)
    shutil.copytree(output, release)
    shutil.rmtree(directory)
    sys.exit(not processes.succeeds([sys.executable, "-m", "pytest", *TESTS], None, cwd=ROOT))


def hide_host_name():
    """Gives this process and its children another host name, because RocksDB writes it into every table."""
    user = os.getuid()
    group = os.getgid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWUSER | CLONE_NEWUTS):
        sys.exit(f"The recorder cannot create a user namespace: {os.strerror(ctypes.get_errno())}")
    for file, text in ("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1"):
        Path("/proc/self", file).write_text(text)
    socket.sethostname("localhost")


def record_data(directory, output):
    with (
        Issuer(directory) as issuer,
        Installation(directory, scenario.configs(issuer, WORKING_DIRECTORY), scenario.START, {}) as site,
    ):
        stored = Expectations()
        scenario.bootstrap(site, stored)
        scenario.configure(site, stored, output / "config")
        scenario.administer(site, stored, "snapshot")
        scenario.sign_in_and_out(site, stored, issuer)
        scenario.cause_incident(site, stored)
        scenario.store_history(site, stored)
        scenario.exceed_cardinality(site, stored)
        scenario.write_snapshots(site)
        scenario.fill_head(site, stored)
        # The audit records of a tenant's deletes would otherwise wait five minutes for their upload.
        scenario.administer(site, stored, "log")
        scenario.list_changes(stored)
        write_answers(output / "stored.jsonl", stored.answered(site))
        scenario.await_backup(site)

        backlog = Expectations()
        request = scenario.leave_backlog(site, backlog)
        site.pack(output)
        (output / "last-request.json").write_text(json.dumps(request))
        facts = {"configs": scenario.configs(issuer), "second": site.now() + 1, "keys": site.keys}
        write_file(output, "installation.json", facts)
        site.start()
        write_answers(output / "backlog.jsonl", backlog.answered(site))


def write_answers(file, questions):
    file.write_text("".join(f"{json.dumps(vars(question))}\n" for question in questions))


if __name__ == "__main__":
    main()
