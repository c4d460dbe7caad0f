"""A server for OTLP over HTTP that records what an edge forwards to it."""

import contextlib
import http.server
import threading

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest


class Sink(http.server.ThreadingHTTPServer):
    """`requests` has the path, the headers and the body of each accepted request. `status` decides on the response."""

    request_queue_size = 128

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests, self.status = [], lambda request: 200
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def spans(self):
        """All spans that have arrived. The requests must be uncompressed."""
        return [span for _, _, body in self.requests for span in spans_in(body)]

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


def spans_in(body):
    blocks = ExportTraceServiceRequest.FromString(body).resource_spans
    return [span for block in blocks for scope in block.scope_spans for span in scope.spans]
