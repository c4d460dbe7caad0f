"""VictoriaMetrics with the calls of a data set, as counters with a sample every 30 s."""

import contextlib
import json
import shutil
import subprocess
import time

from testing.benchmarks.company.data_set import announce, floor_to
from testing.harness import processes, write_file
from testing.harness.client import CALLS, http_request
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.traffic import HOUR
from testing.harness.waiting import eventually

SAMPLE_SECONDS = 30
FLAGS = "-search.disableCache", "-search.maxUniqueTimeseries=10000000"
PATIENCE_SECONDS = 3600


@contextlib.contextmanager
def victoria_metrics(data_set, until):
    """Runs a VictoriaMetrics that has all samples up to the second `until`, and yields its client."""
    folder = data_set.folder() / f"victoria-metrics-{stores.VICTORIA_METRICS[1]}"
    file, until = folder / "history.json", floor_to(until, SAMPLE_SECONDS)
    history = json.loads(file.read_text()) if file.exists() else None
    if not history or data_set.is_outgrown(history["origin"]):
        shutil.rmtree(folder, ignore_errors=True)
        history = dict.fromkeys(["origin", "until"], data_set.new_origin())
    with stores.victoria_metrics(folder, *FLAGS) as client:
        if history["until"] < until:
            announce(f"Importing {(until - history['until']) / HOUR:.1f} hours of samples into {folder}")
            file.unlink(missing_ok=True)  # An import that is interrupted leaves an unknown part.
            flags = f"--origin={history['origin']}", f"--from={history['until']}", f"--until={until}"
            import_lines(client, data_set.command("counters", *flags))
            eventually(lambda: has_samples_at(client, until))
            write_file(folder, file.name, history | {"until": until})
        eventually(lambda: is_idle(client), PATIENCE_SECONDS)
        yield client


def import_lines(client, command):
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        chunks = iter(lambda: generator.stdout.read(1 << 20), b"")
        reply = http_request(client.port(API), "POST", "/api/v1/import", chunks, timeout=PATIENCE_SECONDS)
    assert generator.returncode == 0 and reply.status == 204, reply


def has_samples_at(client, second):
    stores.flush(client)
    return client.query(f"count(last_over_time({CALLS}[1s]))", second)


def is_idle(client):
    before = processes.cpu_seconds(client.process.pid)
    time.sleep(2)
    return processes.cpu_seconds(client.process.pid) - before < 0.1
