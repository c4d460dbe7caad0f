"""The archive under test, and others that are made from it."""

import tarfile

from testing.harness import ROOT, processes

FAILING = b'#!/bin/sh\ncase "$*" in *--print-config) ;; *) echo "tributary: injected bug" >&2; exit 1 ;; esac\n'


class Archives:
    def __init__(self, dist, folder):
        self.dist, self.folder, [self.first] = dist, folder, dist.glob("tributary-*-x86_64.tar.gz")
        with tarfile.open(self.first) as archive:
            archive.extractall(folder / "unpacked")
        [self.release] = (folder / "unpacked").iterdir()
        self.program = self.release / "bin/tributary"

    def next(self):
        return self._with_binary("next", self.program.read_bytes() + b"another release")

    def truncated(self):
        """Its binary fails the check that the installer makes before it stops the node."""
        return self._with_binary("truncated", self.program.read_bytes()[:100_000])

    def failing(self):
        """Its binary passes that check, and exits when it should run."""
        return self._with_binary("failing", FAILING)

    def failing_with_packages(self):
        return self._with_binary("failing-packages", FAILING, "--packages")

    def _with_binary(self, name, content, *flags):
        binary, folder = self.folder / f"{name}.binary", self.folder / name
        if not folder.exists():
            binary.write_bytes(content)
            library = self.release / "lib/tributary/librocksdb.so"
            options = ["--without-image", "--keep-symbols", *flags]
            if library.exists() and content != FAILING:
                options += ["--rocksdb", library]
            processes.run([ROOT / "deploy/dist/pack", *options, binary, folder], timeout=None)
        [archive] = folder.glob("*.tar.gz")
        return archive
