"""Rule groups, a real Alertmanager, and a server that records the alerts that are sent to it."""

import contextlib
import datetime
import http.server
import json
import threading
import time

from testing.harness import ports, processes, tools, write_file
from testing.harness.client import Client
from testing.harness.waiting import eventually


def rule_group(name, interval, *rules):
    return {"name": name, "interval": interval, "rules": rules}


def seconds_of(text):
    """The Unix time of an RFC 3339 timestamp."""
    return datetime.datetime.fromisoformat(text).timestamp()


@contextlib.contextmanager
def alertmanager(directory, client=None):
    """Yields the URL of an Alertmanager, and the webhook to which it passes each alert within a second.

    It listens at the API port of `client`, or at a free one.
    """
    tools.require("prometheus-alertmanager")
    home, client = directory / "alertmanager", client or Client(ports.free_offset())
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


class AlertRecorder(http.server.ThreadingHTTPServer):
    """Stands in for an Alertmanager or a webhook. It adds the fields `at`, `path` and `credentials` to each alert."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.alerts, self.status = [], 200
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def named(self, name):
        return [alert for alert in self.alerts if alert["labels"]["alertname"] == name]

    def handle_error(self, *_):
        """Ignores broken requests, because tests kill senders in the middle of one."""


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        received = {"at": time.time(), "path": self.path, "credentials": self.headers["Authorization"]}
        self.server.alerts += [alert | received for alert in (body["alerts"] if isinstance(body, dict) else body)]
        self.send_response(self.server.status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass
