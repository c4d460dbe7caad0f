"""Records the fixtures of the checked-out release in testing/releases, and tests them."""

import argparse
import json
import os
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

from testing import builds
from testing.compatibility import RELEASES, configuration, names, protobuf, scenario
from testing.compatibility.expectations import Expectations
from testing.compatibility.installation import Installation
from testing.harness import ROOT, processes, write_file
from testing.harness.issuer import Issuer

TESTS = "testing/suites/e2e/cluster/test_releases.py", "testing/suites/ci/test_interfaces.py"


def main():
    argparse.ArgumentParser("make fixtures", description=__doc__).parse_args()
    release = RELEASES / tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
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
    record_data(directory, output)
    shutil.copytree(output, release)
    shutil.rmtree(directory)
    sys.exit(not processes.succeeds([sys.executable, "-m", "pytest", *TESTS], None, cwd=ROOT))


def record_data(directory, output):
    with Issuer(directory) as issuer, Installation(directory, scenario.configs(issuer), scenario.START, {}) as site:
        stored = Expectations()
        scenario.bootstrap(site, stored)
        scenario.configure(site, stored, output / "config")
        scenario.administer(site, stored, "snapshot")
        scenario.sign_in_and_out(site, stored, issuer)
        scenario.cause_incident(site, stored)
        scenario.store_history(site, stored)
        scenario.exceed_cardinality(site, stored)
        scenario.write_snapshots(site)
        scenario.administer(site, stored, "log")
        scenario.list_changes(stored)
        scenario.fill_head(site, stored)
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
