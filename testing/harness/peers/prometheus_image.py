"""A container image of Prometheus 3, because the tests reach no registry."""

import hashlib
import re
import tarfile
from pathlib import Path

from testing.harness import processes, write_file
from testing.harness.peers.stores import prometheus_3_binary

# The examples name this image. The one made here has its entry point, its user and its data folder.
NAME = "prom/prometheus:v3.12.0"
NOBODY = 65534


def archive(directory):
    """Writes the image in the format of `docker save`, and returns the file's path."""
    home = Path(directory, "prometheus-image")
    write_file(home, "manifest.json", [{"Config": "config.json", "RepoTags": [NAME], "Layers": ["layer.tar"]}])
    _write_layer(home / "layer.tar")
    digest = hashlib.sha256((home / "layer.tar").read_bytes()).hexdigest()
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": ["/bin/prometheus"], "User": str(NOBODY), "WorkingDir": "/prometheus"},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    write_file(home, "config.json", config)
    with tarfile.open(home.with_suffix(".tar"), "w") as image:
        for path in home.iterdir():
            image.add(path, path.name)
    return home.with_suffix(".tar")


def _write_layer(path):
    binary = prometheus_3_binary()
    libraries = re.findall(r"/\S+", processes.run(["ldd", binary], fails=None).stdout)
    files = {Path("/bin/prometheus"): binary} | {Path(library): library for library in libraries}
    with tarfile.open(path, "w", dereference=True) as layer:
        for folder in sorted({parent for file in files for parent in file.parents[:-1]}):
            layer.add(folder, recursive=False)
        for name, source in files.items():
            layer.add(source, name)
        data = tarfile.TarInfo("prometheus")
        data.type, data.mode, data.uid = tarfile.DIRTYPE, 0o755, NOBODY
        layer.addfile(data)
