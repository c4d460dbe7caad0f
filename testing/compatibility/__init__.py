"""Records the fixtures of a release in testing/releases, and reads them. testing/README.md describes their use.

record         the recorder's command
scenario       what happens to the cluster that is recorded
telemetry      spans and samples of every kind, and the results that they must give
configuration  files that use every setting
expectations   what the answers must contain before they are recorded
questions      requests, their recorded answers, and the comparison with later ones
installation   a core and an edge whose clocks are set to the time of the recording
names          the public names in the reference
protobuf       the comparison of the .proto files
pinned         the build of a release's commit
"""

import tomllib

from testing.harness import ROOT

RELEASES = ROOT / "testing/releases"


def current_version():
    return tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def releases():
    """The folders of all releases, the oldest first."""
    folders = [file.parent for file in RELEASES.glob("*/commit")]
    return sorted(folders, key=lambda folder: _numbers(folder.name))


def earlier_releases():
    """The folders of the releases before this version. The commit of a release has its own fixtures too."""
    return [folder for folder in releases() if _numbers(folder.name) < _numbers(current_version())]


def _numbers(version):
    return [int(number) for number in version.split(".")]
