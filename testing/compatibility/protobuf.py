"""Compiles the .proto files with Buf, and compares them with those of a release."""

import json
import os
import re
import tempfile
from pathlib import Path

from testing.harness import ROOT, processes, tools, write_file

BUF = "@bufbuild/buf@1.76.0"
# These rules let a definition move to another file of its package, and refuse all other changes but additions.
CONFIG = {"version": "v2", "breaking": {"use": ["PACKAGE"]}}
HAS_FINDINGS = 100


def write_descriptors(output, root=ROOT):
    _buf(root, "build", "--exclude-source-info", "--output", output)


def incompatible_changes(descriptors, root=ROOT):
    """Buf's findings, each with the `type` of its rule and a `message`. A file that does not compile is one too."""
    done = _buf(root, "breaking", "--against", descriptors, "--error-format=json", successes=(0, HAS_FINDINGS))
    findings = [json.loads(line) for line in done.stdout.splitlines()]
    assert findings or done.returncode == 0, done.stderr
    return findings


def _buf(root, *arguments, **options):
    """Runs Buf in a folder that has each file under the path of its package, which is how imports name it."""
    with tempfile.TemporaryDirectory() as module:
        write_file(module, "buf.yaml", CONFIG)
        for file in _proto_files(root):
            text = file.read_text()
            package = re.search(r"^package ([\w.]+);", text, re.M)[1]
            write_file(Path(module, *package.split(".")), file.name, text)
        return processes.run([tools.node_modules("buf", [BUF]) / ".bin/buf", *arguments], cwd=module, **options)


def _proto_files(root):
    for folder, subfolders, files in os.walk(root):
        subfolders[:] = [name for name in subfolders if name not in ("node_modules", "target") and name[0] != "."]
        yield from (Path(folder, name) for name in files if name.endswith(".proto"))
