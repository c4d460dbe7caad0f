"""A server for OTLP over HTTP that records what an edge forwards to it."""

import contextlib
import http.server
import threading


class Sink(http.server.ThreadingHTTPServer):
    """`requests` has the path, the headers and the body of each accepted request. `status` decides on the response."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests, self.status = [], lambda request: 200
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *details):
        self.shutdown()
        super().__exit__(*details)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with contextlib.suppress(ConnectionError):
            body = self.rfile.read(length := int(self.headers["Content-Length"]))
            if (status := self.server.status(self)) == 200 and len(body) == length:
                self.server.requests.append((self.path, self.headers, body))
            self.send_response_only(status)
            self.send_header("Content-Length", 0)
            self.end_headers()
