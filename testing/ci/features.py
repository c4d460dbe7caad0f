"""Checks that the builds which are tested have the same cargo features as the release, and as each other.

The arguments select the packages of the optimised build.
"""

import collections
import sys
import tomllib

from testing.harness import ROOT, processes

LIST = ".ci/feature-differences.toml"


def main():
    allowed = tomllib.loads((ROOT / LIST).read_text())
    release = features("-p", "tributary-node", "--features", "kafka", "--edges", "normal")
    tested = {
        "the tests": features("--workspace", "--exclude", "tributary-sim", "--edges", "normal,dev"),
        "the optimised build": features(*sys.argv[1:], "--edges", "normal"),
    }
    complaints = [
        f"The feature {feature} of {crate} differs between the release and {build}. See {LIST}."
        for build, crates in tested.items()
        for crate, feature in differences(release, crates, allowed)
    ]
    first_run = features("--no-default-features", "--edges", "normal,dev")
    complaints += [
        f"The feature {feature} of {crate} differs between `make test` and the gate, so the crate is compiled twice. "
        "Add it to the dev-dependencies in node/Cargo.toml."
        for crate, feature in differences(first_run, tested["the tests"], {})
        if not crate.startswith("tributary-")
    ]
    sys.exit("\n".join(complaints) or 0)


def features(*selection):
    """The features of each crate that is linked into the selected packages, by its name and version."""
    command = ["cargo", "tree", "--locked", "--edges", "no-proc-macro", "--prefix", "none", "--format", "{p}|{f}"]
    found = collections.defaultdict(set)
    for line in filter(None, processes.run([*command, *selection], cwd=ROOT, timeout=None).stdout.splitlines()):
        package, enabled = line.removesuffix(" (*)").split("|")
        name, version, *_ = package.split()
        found[name, version].update(filter(None, enabled.split(",")))
    return found


def differences(release, tested, allowed):
    for name, version in sorted(release.keys() & tested.keys()):
        harmless = allowed.get("workspace" if name.startswith("tributary-") else name, [])
        for feature in sorted((release[name, version] ^ tested[name, version]).difference(harmless)):
            yield name, feature


if __name__ == "__main__":
    main()
