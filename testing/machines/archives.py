"""The archive under test, and others that are made from it."""
import glob
import os
import subprocess
import tarfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


def find(folder, suffix):
    [path] = glob.glob(os.path.join(folder, f"tributary-*-x86_64{suffix}"))
    return path


class Archives:
    def __init__(self, dist, folder):
        self.folder, self.first = folder, find(dist, ".tar.gz")
        with tarfile.open(self.first) as archive:
            archive.extractall(os.path.join(folder, "unpacked"))
        [self.release] = glob.glob(os.path.join(folder, "unpacked", "*"))
        self.program = os.path.join(self.release, "bin", "tributary")
        self.binary = read(self.program)

    def next(self):
        return self.with_binary("next", self.binary + b"another release")

    def truncated(self):
        """Its binary fails the check before the node is stopped."""
        return self.with_binary("truncated", self.binary[:100_000])

    def failing(self):
        """Its binary passes that check, and ends when it should run."""
        return self.with_binary("failing", b'#!/bin/sh\ncase "$*" in *--print-config) ;; *) echo "tributary: a planted bug" >&2; exit 1 ;; esac\n')

    def with_binary(self, name, content):
        binary, folder = os.path.join(self.folder, f"{name}.binary"), os.path.join(self.folder, name)
        with open(binary, "wb") as file:
            file.write(content)
        library = os.path.join(self.release, "lib", "tributary", "librocksdb.so")
        subprocess.run([os.path.join(ROOT, "deploy", "dist", "pack"), "--without-image", binary, library, folder], check=True, stdout=subprocess.DEVNULL)
        return find(folder, ".tar.gz")


def read(path):
    with open(path, "rb") as file:
        return file.read()
