"""A real Alertmanager with a webhook behind it."""

import contextlib

from testing.harness import ports, processes, write_file
from testing.harness.alerts import AlertRecorder
from testing.harness.client import Client
from testing.harness.waiting import eventually


@contextlib.contextmanager
def alertmanager(directory):
    """Yields the URL of an Alertmanager, and the webhook to which it passes each alert within a second."""
    home, client = directory / "alertmanager", Client(ports.free_offset())
    address = f"127.0.0.1:{client.port(ports.API)}"
    with AlertRecorder() as webhook:
        route = {"receiver": "webhook", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s"}
        receivers = [{"name": "webhook", "webhook_configs": [{"url": webhook.url}]}]
        config = write_file(home, "config.yml", {"route": route, "receivers": receivers})
        command = ["prometheus-alertmanager", f"--config.file={config}", f"--storage.path={home}"]
        command += ["--cluster.listen-address=", f"--web.listen-address={address}"]
        with processes.background(command, home / "server.log"):
            eventually(client.is_up)
            yield f"http://{address}", webhook


def sending_to(*urls):
    """The configuration of a core that sends its alerts to these URLs."""
    return {"store": {"shards": 4}, "rules": {"alertmanagers": [{"url": url} for url in urls]}}


def notifications(recorder, name, label, value):
    return [alert for alert in recorder.named(name) if alert["labels"][label] == value]


def evaluator(cluster):
    """The core that evaluates the rules."""
    name = eventually(lambda: cluster.running()[0].ctl("status")["evaluator"])
    return next(core for core in cluster.cores if core.name == name.removeprefix("core/"))
