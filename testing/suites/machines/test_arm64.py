"""The image for arm64 works. It runs under qemu-user, with the libraries of its own root file system."""

import json
import os
import shutil
import tarfile
from pathlib import Path

import pytest

from testing.harness import ROOT, otlp, tools, write_file
from testing.harness.client import CALLS
from testing.harness.server import Server, quick

QEMU = "qemu-aarch64-static"

pytestmark = pytest.mark.needs("dist")


@pytest.fixture
def emulated_binary(tmp_path):
    """A script that runs the binary of the image which the index lists for arm64."""
    dist = os.environ.get("TRIBUTARY_DIST")
    if not dist or not any(Path(dist).glob("tributary-*-aarch64.tar.gz")):
        pytest.skip("needs a release for aarch64 in TRIBUTARY_DIST")
    if not shutil.which(QEMU):
        tools.run([ROOT / ".ci/setup", "packages", "qemu-user-static"])
    [layout], root = Path(dist).glob("tributary-*.oci.tar"), tmp_path / "root"
    with tarfile.open(layout) as files:

        def blob(descriptor):
            return files.extractfile(f"blobs/{descriptor['digest'].replace(':', '/')}")

        [index] = json.load(files.extractfile("index.json"))["manifests"]
        [image] = [each for each in json.load(blob(index))["manifests"] if each["platform"]["architecture"] == "arm64"]
        [layer] = json.load(blob(image))["layers"]
        with tarfile.open(fileobj=blob(layer)) as content:
            content.extractall(root)
    command = f'{QEMU} -L {root} {root}/opt/tributary/bin/tributary "$@"'
    script = write_file(tmp_path, "tributary.sh", f"#!/bin/sh\nexec {command}\n")
    script.chmod(0o755)
    return script


def test_the_arm64_binary_counts_spans_and_keeps_them_over_a_restart(emulated_binary, tmp_path):
    calls = f'{CALLS}{{service_name="shop"}}'
    with Server(tmp_path, config=quick(), binary=emulated_binary) as server:
        for expected in (500, 1000):
            print(f"Ready after {server.start(seconds=120):.1f} s")
            otlp.send(server, otlp.spans(500, "shop", "GET /cart"))
            server.await_total(calls, expected)
            assert server.stop() == 0
