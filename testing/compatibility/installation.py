"""A core, an edge and a backup, with a clock at which their certificates are valid and their data has not expired."""

import json
import shlex
import tarfile
import time
from pathlib import Path

from testing.harness import tools, write_file
from testing.harness.cluster import Cluster
from testing.harness.server import default_binary
from testing.harness.sink import Sink


class Installation(Cluster):
    """`configs` has the configuration of each role, with the placeholders `$DIRECTORY` and `$SINK`.

    `keys` has the API keys and the sessions by their names. `sink` receives all that the nodes send to other servers.
    """

    def __init__(self, directory, configs, second, keys):
        self.sink = Sink()
        self.keys = keys
        configs = json.loads(json.dumps(configs).replace("$DIRECTORY", str(directory)).replace("$SINK", self.sink.url))
        super().__init__(directory, "a", binary=directory / "tributary", **configs["core"])
        self.edge = self.add_edge("eu")
        self.edge.config = configs["edge"]
        self.set_clock(second)

    def __exit__(self, *details):
        super().__exit__(*details)
        self.sink.__exit__(*details)

    @property
    def core(self):
        return self.cores[0]

    def client(self, key, node=None):
        return (node or self.core).with_key(self.keys[key], None)

    def now(self):
        return int(time.time()) + self._clock_offset

    def set_clock(self, second):
        """Sets the clock of the nodes and the `ctl` commands that start from now on."""
        tools.require("faketime")
        [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        self._clock_offset = second - int(time.time())
        variables = f"LD_PRELOAD={library} FAKETIME={self._clock_offset:+d} FAKETIME_DONT_FAKE_MONOTONIC=1"
        script = f'#!/bin/sh\nexec env {variables} {shlex.quote(default_binary())} "$@"\n'
        write_file(self.directory, self.binary.name, script).chmod(0o755)

    def pack(self, release):
        """One archive has all three, because they share most of their bytes."""
        with tarfile.open(release / "data.tar.xz", "w:xz", preset=8) as archive:
            for name, folder in (
                ("backup", self.directory / "backup"),
                ("core", self.core.data),
                ("edge", self.edge.data),
            ):
                archive.add(folder, name, filter=_without_owner)

    def unpack(self, release):
        self.key_file = write_file(self.directory, "operator.key", self.keys["operator"])
        with tarfile.open(release / "data.tar.xz") as archive:
            archive.extractall(self.directory)
        for node in self.core, self.edge:
            node.data = self.directory / node.role


def _without_owner(member):
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member
