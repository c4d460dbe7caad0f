"""A stand-in for an OpenID provider, which signs whatever claims a test asks for."""

import base64
import http.server
import json
import threading
import time
from urllib.parse import parse_qsl, urlsplit

from testing.harness import processes, tools
from testing.harness.ports import API

CLIENT, AUDIENCE = "tributary", "grafana"
DEVICE_USER = "terminal"


class Issuer(http.server.ThreadingHTTPServer):
    """It keeps no state: an authorization code or a refresh token is the ID token for which it is exchanged."""

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Handler)
        tools.require("openssl")
        self.url, self.key = f"http://127.0.0.1:{self.server_port}", directory / "issuer.key"
        processes.run(["openssl", "genrsa", "-out", self.key, "2048"])
        self.modulus = _openssl_value("rsa", "-in", self.key, "-noout", "-modulus")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *details):
        self.shutdown()
        super().__exit__(*details)

    def config(self, groups):
        """The sections `oidc` and `web_ui` of a core."""
        oidc = {"issuer": self.url, "client_id": CLIENT, "audiences": [AUDIENCE], "groups": groups}
        return {"oidc": oidc, "web_ui": {"external_url": "https://localhost"}}

    def token(self, group, algorithm="RS256", token_type="JWT", **claims):
        """A token of the user whose id is the name of their only group."""
        now = int(time.time())
        user = {"sub": group, "email": f"{group}@example.com", "groups": [group]}
        claims = {"iss": self.url, "aud": AUDIENCE, "iat": now, "exp": now + 3600} | user | claims
        header = {"alg": algorithm, "typ": token_type}
        text = ".".join(_base64(json.dumps(part).encode()) for part in (header, claims))
        if algorithm == "none":
            return f"{text}."
        return f"{text}.{_openssl_value('dgst', '-sha256', '-hex', '-sign', self.key, input=text)}"

    def sign_in(self, core, group, **claims):
        """Runs the authorization code flow, and returns the session."""
        done = self.code_flow(core, group, **claims)
        assert done.status == 303, done
        return done.headers["set-cookie"].partition("tributary-session=")[2].split(";")[0]

    def code_flow(self, core, group, **claims):
        """Returns the core's last reply, whatever its status is."""
        begun = core.request(API, "GET", "/auth/login")
        assert begun.status == 303, begun
        flow = dict(parse_qsl(urlsplit(begun.headers["location"]).query))
        code = self.token(group, aud=CLIENT, nonce=flow["nonce"], **claims)
        sent = {"Cookie": begun.headers["set-cookie"].split(";")[0]}
        return core.request(API, "GET", f"/auth/callback?state={flow['state']}&code={code}", headers=sent)

    def exchange(self, token):
        """The response of the token endpoint."""
        return {"token_type": "Bearer", "access_token": "opaque", "id_token": token, "refresh_token": token}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = self.server.url
        if self.path == "/keys":
            self.answer({"keys": [{"kty": "RSA", "n": self.server.modulus, "e": "AQAB"}]})
        else:
            names = "authorization", "device_authorization", "token"
            endpoints = {f"{name}_endpoint": f"{url}/{name}" for name in names}
            self.answer({"issuer": url, "jwks_uri": f"{url}/keys"} | endpoints)

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if self.path == "/token":
            token = form.get("code") or form.get("refresh_token") or self.server.token(DEVICE_USER, aud=CLIENT)
            self.answer(self.server.exchange(token))
        else:
            codes = {"device_code": "1", "user_code": "1"}
            self.answer(codes | {"verification_uri": self.server.url, "expires_in": 60, "interval": 1})

    def answer(self, document):
        self.send_response_only(400 if "error" in document else 200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


def cookie(session):
    """The headers with which the web UI sends a session."""
    return {"cookie": f"__Host-tributary-session={session}", "x-requested-with": "tributary"}


def _openssl_value(*arguments, input=""):
    """Converts the output `NAME=HEXADECIMAL` of a command to Base64."""
    return _base64(bytes.fromhex(processes.run(["openssl", *arguments], input=input).stdout.split("=")[1]))


def _base64(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
