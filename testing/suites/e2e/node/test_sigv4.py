"""All kinds of outgoing requests with SigV4. botocore verifies each signature, as AWS would."""

import contextlib
import datetime
import http.server
import json
import re
import threading
import time
import urllib.parse

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from testing.harness import otlp, ports, write_file
from testing.harness.remote_write import write_samples
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

REGION = "eu-west-1"
AUTHORIZATION = r"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/.*/aws4_request, SignedHeaders=(.*), Signature=(\w+)"
RULES = {"groups": [{"name": "alerts", "interval": "1s", "rules": [{"alert": "Always", "expr": "vector(1)"}]}]}


def credentials(number):
    return Credentials(f"ASIA{number}", f"secret/key+{number}", f"session/token+{number}")


class Aws(http.server.ThreadingHTTPServer):
    """Hands out `valid` as the credentials of a container, and notes the path of each request that they sign."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.paths = f"http://127.0.0.1:{self.server_port}", set()
        self.valid, self.is_denying = credentials(1), False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *details):
        self.shutdown()
        super().__exit__(*details)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        aws, url = self.server, urllib.parse.urlsplit(self.path)
        if url.path == "/credentials":
            # They expire so soon that each request renews them.
            expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=1)
            keys = {"AccessKeyId": aws.valid.access_key, "SecretAccessKey": aws.valid.secret_key}
            self.respond(200, keys | {"Token": aws.valid.token, "Expiration": expiry.isoformat()})
        elif self.is_signed(url) and not aws.is_denying:
            aws.paths.add(url.path)
            self.respond(200, {"data": []})
        else:
            self.respond(403, {"message": f"the token {self.headers['x-amz-security-token']} is invalid"})

    do_POST = do_GET

    def is_signed(self, url):
        body, valid = self.rfile.read(int(self.headers["Content-Length"] or 0)), self.server.valid
        key, names, signature = re.fullmatch(AUTHORIZATION, self.headers["Authorization"]).groups()
        headers = {name: self.headers[name] for name in names.split(";")}
        parameters = urllib.parse.parse_qsl(url.query)
        request = AWSRequest(self.command, self.server.url + url.path, headers, body, parameters)
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = SigV4Auth(valid, "xray" if url.path == "/v1/traces" else "aps", REGION)
        # botocore would take the hash of the body from its header.
        canonical = signer.canonical_request(request).rpartition("\n")[0] + "\n" + signer.payload(request)
        expected = signer.signature(signer.string_to_sign(request, canonical), request)
        return (key, signature, headers["x-amz-security-token"]) == (valid.access_key, expected, valid.token)

    def respond(self, status, content):
        body = json.dumps(content).encode()
        with contextlib.suppress(ConnectionError):
            self.send_response_only(status)
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)


def test_all_clients_sign_with_renewed_credentials_and_show_no_secret(tmp_path, monkeypatch):
    with Aws() as aws:
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_WEB_IDENTITY_TOKEN_FILE"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{aws.url}/credentials")
        monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(write_file(tmp_path, "pod", "token")))
        signed = {"sigv4": {"region": REGION}, "headers": {"X-Scope-OrgID": "shop"}}
        xray = {"endpoint": aws.url, "protocol": "http", "sigv4": {"region": REGION, "service": "xray"}}
        config = quick(
            destinations={"xray": xray},
            remote_write={"aps": {"url": f"{aws.url}/ws-1/remote_write", "match": ["level"], "delay": "2s"} | signed},
            rules={"files": [write_file(tmp_path, "rules.yml", RULES)], "alertmanagers": [{"url": aws.url} | signed]},
        )
        with Server(tmp_path, config=config) as node:
            aws.is_denying = True
            node.start()
            otlp.send(node, otlp.spans(1, "shop", "step"))

            def health():
                return json.dumps(node.request(ports.HEALTH, "GET", "/health/status").json())

            def all_are_denied():
                write_samples(node, [({"__name__": "level"}, time.time(), 1)])
                return node.log.read_text().count("the token <secret> is invalid") >= 3

            eventually(all_are_denied)
            assert "403 Forbidden" in health()
            shown = health() + node.log.read_text() + json.dumps(node.api("status/config"))
            assert aws.valid.token not in shown and aws.valid.secret_key not in shown

            aws.valid, aws.is_denying = credentials(2), False
            source = "--source-config", write_file(tmp_path, "source.yaml", signed), "--match", '{job="a b+c"}'
            assert "Imported 0 samples" in node.ctl_text("import", aws.url, "--from", "1h", *source)
            expected = {"/v1/traces", "/ws-1/remote_write", "/api/v2/alerts", "/api/v1/label/__name__/values"}
            eventually(lambda: aws.paths == expected)
