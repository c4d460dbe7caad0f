"""Rule groups, and a server that records the alerts that are sent to it."""

import datetime
import http.server
import json
import threading
import time


def rule_group(name, interval, *rules):
    return {"name": name, "interval": interval, "rules": rules}


def seconds_of(text):
    """The Unix time of an RFC 3339 timestamp."""
    return datetime.datetime.fromisoformat(text).timestamp()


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
