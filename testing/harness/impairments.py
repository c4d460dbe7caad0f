"""A wrong clock and a slow disk for a node that is running. The library `impairments.c` causes both."""

import contextlib
import os
import struct
from pathlib import Path

from testing.harness import tools

SOURCE = Path(__file__).with_suffix(".c")
# The `struct impairments` of the library.
LAYOUT = struct.Struct("qq")


def library():
    """The path of the library, which is compiled on first use."""

    def install(home):
        tools.require_toolchains("gcc")
        tools.run(["gcc", "-std=c23", "-O2", "-shared", "-fPIC", "-o", home / "impairments.so", SOURCE])

    return tools.installed(f"impairments-{tools.digest(SOURCE.read_text())}", install) / "impairments.so"


def prepare(*nodes, seconds_ahead=0):
    """Lets these nodes load the library from their next start on. Their right time is `seconds_ahead` of the real."""
    for node in nodes:
        file = node.directory / "impairments"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(LAYOUT.pack(seconds_ahead, 0))
        node.environment |= {"LD_PRELOAD": str(library()), "IMPAIRMENTS_FILE": str(file)}


def wrong_clock(node, seconds_ahead):
    return _impaired(node, seconds_ahead, 0)


def slow_disk(node, seconds_per_sync):
    return _impaired(node, 0, round(1000 * seconds_per_sync))


@contextlib.contextmanager
def _impaired(node, seconds_ahead, sync_delay_ms):
    # The node has mapped the file into its memory, so it must not be truncated.
    with open(node.environment["IMPAIRMENTS_FILE"], "r+b", buffering=0) as file:
        usual = file.read()
        usual_seconds_ahead, _ = LAYOUT.unpack(usual)
        os.pwrite(file.fileno(), LAYOUT.pack(usual_seconds_ahead + seconds_ahead, sync_delay_ms), 0)
        try:
            yield
        finally:
            os.pwrite(file.fileno(), usual, 0)
