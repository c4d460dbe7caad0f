"""A real Prometheus."""

import contextlib
from pathlib import Path

from testing.harness import ports, processes, tools, write_file
from testing.harness.client import Client
from testing.harness.waiting import eventually


@contextlib.contextmanager
def prometheus(directory, config, *flags, binary=None, offset=None):
    """Runs a Prometheus with this configuration, and yields a client of its API with the attribute `process`.

    With the folder and the `offset` of one that has ended, it has the same data and the same port.
    """
    home, client = Path(directory, "prometheus"), Client(offset or ports.free_offset())
    command = [
        binary or tools.prometheus(),
        f"--config.file={write_file(home, 'prometheus.yml', config)}",
        f"--storage.tsdb.path={home / 'data'}",
        f"--web.listen-address=127.0.0.1:{client.port(ports.API)}",
        *flags,
    ]
    with processes.background(command, home / "server.log") as client.process:
        eventually(lambda: client.is_up() or client.process.poll() is not None)
        assert client.process.poll() is None, f"Prometheus has ended: see {home}/server.log"
        yield client


def scrape_config(job, port, **fields):
    """A configuration that scrapes one port of this machine every second."""
    scrape = {"job_name": job, "static_configs": [{"targets": [f"127.0.0.1:{port}"]}], **fields}
    return {"global": {"scrape_interval": "1s"}, "scrape_configs": [scrape]}
