"""VictoriaMetrics with the last day of a data set's calls and its last 90 minutes of buckets, every 30 s."""

import contextlib
import json
import shutil
import subprocess
import time
from functools import partial

from testing.benchmarks.scenarios.company.data_set import announce, floor_to, is_outgrown, new_origin
from testing.harness import processes, write_file
from testing.harness.client import CALLS, LATENCY, http_request
from testing.harness.peers import stores
from testing.harness.ports import API
from testing.harness.traffic import HOUR, MINUTE
from testing.harness.waiting import eventually

SAMPLE_SECONDS = 30
BUCKET_SECONDS = 90 * MINUTE
FLAGS = "-search.disableCache", "-search.maxUniqueTimeseries=10000000", "-search.maxSamplesPerQuery=0"
# Tributary stores its own metrics by default, so its lists of names have them.
FLAGS += ("-selfScrapeInterval=15s",)
PATIENCE_SECONDS = 3600


@contextlib.contextmanager
def victoria_metrics(data_set, until):
    """Runs a VictoriaMetrics that has all samples up to the second `until`, and yields its client."""
    folder = data_set.folder() / f"victoria-metrics-{stores.VICTORIA_METRICS[1]}"
    file, until = folder / "history.json", floor_to(until, SAMPLE_SECONDS)
    history = json.loads(file.read_text()) if file.exists() else None
    if not history or is_outgrown(history["origin"], data_set.peer_seconds(), time.time()):
        shutil.rmtree(folder, ignore_errors=True)
        history = dict.fromkeys(["origin", "until"], new_origin(data_set.peer_seconds(), time.time()))
    if history.get("buckets_until", 0) < until - BUCKET_SECONDS:
        history |= dict.fromkeys(["buckets_origin", "buckets_until"], until - BUCKET_SECONDS)
    with stores.victoria_metrics(folder, *FLAGS) as client:
        for metric, prefix, name in ("calls", "", CALLS), ("buckets", "buckets_", LATENCY):
            origin, start = history[f"{prefix}origin"], history[f"{prefix}until"]
            if start < until:
                announce(f"Importing {(until - start) / HOUR:.1f} hours of {metric} into {folder}")
                file.unlink(missing_ok=True)  # An import that is interrupted leaves an unknown part.
                flags = f"--metric={metric}", f"--origin={origin}", f"--from={start}", f"--until={until}"
                import_lines(client, data_set.command("counters", *flags))
                eventually(partial(has_samples_at, client, name, until), PATIENCE_SECONDS)
                history[f"{prefix}until"] = until
                write_file(folder, file.name, history)
        eventually(lambda: is_idle(client), PATIENCE_SECONDS)
        yield client


def import_lines(client, command):
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        chunks = iter(lambda: generator.stdout.read(1 << 20), b"")
        reply = http_request(client.port(API), "POST", "/api/v1/import", chunks, timeout=PATIENCE_SECONDS)
    assert generator.returncode == 0 and reply.status == 204, reply


def has_samples_at(client, metric, second):
    stores.flush(client)
    return client.query(f'count(last_over_time({metric}{{service_name="svc-000"}}[1s]))', second)


def is_idle(client):
    before = processes.cpu_seconds(client.process.pid)
    time.sleep(2)
    return processes.cpu_seconds(client.process.pid) - before < 0.1
