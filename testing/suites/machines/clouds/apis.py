"""What machines see of the two clouds: their metadata servers, and their APIs under the real host names.

moto answers for AWS. It checks nothing, so each request is checked here first: its signature by botocore, and its
action by the policies that Terraform has created. The answers for Google Cloud follow its REST reference.
"""

import base64
import contextlib
import fnmatch
import http.client
import http.server
import json
import re
import secrets
import ssl
import threading
import urllib.parse

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from testing.harness import processes, tools, write_file
from testing.suites.machines.machine import GATEWAY, METADATA, run

GOOGLE_HOSTS = ["storage.googleapis.com", "secretmanager.googleapis.com"]
# The access token of an operator, who may do everything in Google Cloud.
OWNER = "owner"


def metadata_mock():
    module = "github.com/aws/amazon-ec2-metadata-mock"
    return tools.go_program("ec2-metadata-mock", module, "1.13.0", "cmd/ec2-metadata-mock")


class Refusal(Exception):
    def __init__(self, status, text):
        self.status, self.text = status, text


class CloudApis:
    """`refused` lists the requests that a real cloud would have refused for their signature or their permissions."""

    def __init__(self, site, clouds, example):
        self.clouds, self.refused = clouds, []
        self.iam = clouds.aws("iam", "us-east-1")
        self.keys, self.bearers, self.accounts, self.versions = {}, {f"Bearer {OWNER}": OWNER}, {}, {}
        resources = example.resources().items()
        self.hosts = GOOGLE_HOSTS + [
            f"{one['bucket']}.s3.{one['region']}.amazonaws.com" for at, one in resources if ".aws_s3_bucket." in at
        ]
        regions = {one["region"] for at, one in resources if ".aws_secretsmanager_secret." in at}
        self.hosts += [
            f"{service}.{region}.amazonaws.com" for service in ("sts", "secretsmanager") for region in regions
        ]
        self.certificate, key = site.folder / "cloud.pem", site.folder / "cloud.key"
        command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=clouds -keyout {key} -out {self.certificate}"
        run([*command.split(), "-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in self.hosts)])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.certificate, key)
        for address in ((GATEWAY, 443), (METADATA, 80)):
            server = site.enter_context(http.server.ThreadingHTTPServer(address, Handler))
            server.apis = self
            if address[1] == 443:
                server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            site.callback(server.shutdown)

    def files(self, name):
        """The files by which a machine finds and trusts these servers."""
        hosts = f"127.0.0.1 localhost {name}\n{METADATA} metadata.google.internal\n{GATEWAY} {' '.join(self.hosts)}\n"
        return {"/etc/hosts": hosts, "/etc/ssl/certs/ca-certificates.crt": self.certificate.read_text()}

    def give_identity(self, machine, described):
        if described.cloud == "gcp":
            self.accounts[machine.address] = described
            return
        values = {"iam-security-credentials": {"Code": "Success", **self.new_keys(described.identity_id)}}
        config = {"metadata": {"values": values}, "imdsv2": True, "server": {"hostname": METADATA, "port": "80"}}
        run(machine.in_network("ip", "addr", "add", METADATA, "dev", "lo"))
        command = [metadata_mock(), "--config-file", write_file(machine.folder, "metadata.json", config)]
        machine.helpers.enter_context(processes.background(machine.in_network(*command), machine.folder / "mock.log"))

    def new_keys(self, role):
        text = secrets.token_hex
        keys = Credentials(f"ASIA{text(8).upper()}", f"{text(10)}/+{text(9)}", f"{text(80)}/+==")
        self.keys[keys.access_key] = keys, role
        return {"AccessKeyId": keys.access_key, "SecretAccessKey": keys.secret_key, "Token": keys.token}

    def permit(self, is_allowed, what):
        if not is_allowed:
            self.refused.append(what)
            raise Refusal(403, f"AccessDenied: {what}")

    def answer(self, request, body):
        host = request.headers["Host"]
        if host == "metadata.google.internal":
            return self.google_metadata(request)
        if host not in self.hosts:
            raise Refusal(404, "Terraform's providers look for a metadata server too")
        if host in GOOGLE_HOSTS:
            return self.google(request, body)
        if host.startswith("sts."):
            return self.assume_role(dict(urllib.parse.parse_qsl(body.decode())), request, body)
        role = self.signer(request, body)
        if host.startswith("secretsmanager."):
            action, resource = request.headers["X-Amz-Target"].replace(".", ":"), json.loads(body)["SecretId"]
        else:
            action, resource = (
                f"s3:{request.command.title()}Object",
                f"arn:aws:s3:::{host.partition('.')[0]}{request.path}",
            )
        names = self.iam.list_role_policies(RoleName=role)["PolicyNames"]
        policies = [self.iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"] for name in names]
        statements = [one for policy in policies for one in policy["Statement"] if matches(one["Action"], action)]
        self.permit(any(matches(one["Resource"], resource) for one in statements), f"{role}: {action} {resource}")
        return self.ask_moto(request, body)

    def signer(self, request, body):
        """Returns the role whose keys have signed the request."""
        form = r"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/(.*?)/(.*?)/aws4_request, ?SignedHeaders=(.*?), ?Signature=(\w+)"
        key, region, service, names, signature = re.fullmatch(form, request.headers["Authorization"]).groups()
        (keys, role), host = self.keys[key], request.headers["Host"]
        signed = {name: request.headers[name] for name in names.split(";")}
        again = AWSRequest(request.command, f"https://{host}{request.path}", signed, body)
        again.context["timestamp"], signer = request.headers["X-Amz-Date"], SigV4Auth(keys, service, region)
        is_signed = signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again) == signature
        has_token = request.headers["X-Amz-Security-Token"] == keys.token
        self.permit(is_signed and has_token and f"{service}.{region}." in host, f"{role}: the signature for {host}")
        return role

    def ask_moto(self, request, body):
        connection = http.client.HTTPConnection(self.clouds.url.removeprefix("http://"))
        connection.request(request.command, request.path, body, dict(request.headers))
        answer = connection.getresponse()
        if answer.status != 200:
            raise Refusal(answer.status, answer.read().decode())
        return answer.read()

    def assume_role(self, form, request, body):
        role = form["RoleArn"].rpartition("/")[2]
        claims = json.loads(base64.urlsafe_b64decode(form["WebIdentityToken"].split(".")[1]))
        [trust] = self.iam.get_role(RoleName=role)["Role"]["AssumeRolePolicyDocument"]["Statement"]
        seen = {"sub": claims["sub"], "aud": claims["azp"], "oaud": claims["aud"]}
        seen = {f"accounts.google.com:{key}": value for key, value in seen.items()}
        self.permit(trust["Condition"]["StringEquals"] == seen, f"{claims} for {role}")
        answer = self.ask_moto(request, body)
        names = b"AccessKeyId", b"SecretAccessKey", b"SessionToken"
        keys = Credentials(*(re.search(b"<%s>(.*?)<" % name, answer)[1].decode() for name in names))
        self.keys[keys.access_key] = keys, role
        return answer

    def google_metadata(self, request):
        account, url = self.accounts[request.client_address[0]], urllib.parse.urlsplit(request.path)
        self.permit(request.headers["Metadata-Flavor"] == "Google", "metadata without its header")
        if url.path == "/computeMetadata/v1/instance/service-accounts/default/token":
            bearer = "ya29." + secrets.token_urlsafe(100)
            self.bearers[f"Bearer {bearer}"] = account.identity
            token = {"access_token": bearer, "expires_in": 3599, "token_type": "Bearer"}
            return json.dumps(token, separators=(",", ":")).encode()
        assert url.path == "/computeMetadata/v1/instance/service-accounts/default/identity", url
        audience = dict(urllib.parse.parse_qsl(url.query))["audience"]
        claims = {"aud": audience, "azp": account.identity_id, "sub": account.identity_id}
        return b"header." + base64.urlsafe_b64encode(json.dumps(claims).encode()) + b".signature"

    def google(self, request, body):
        account, google = self.bearers[request.headers["Authorization"]], self.clouds.google

        def require(method, path, role):
            is_allowed = request.command == method and (
                account == OWNER or google.has_role(path, f"roles/{role}", account)
            )
            self.permit(is_allowed, f"{account}: {request.path}")

        if found := re.fullmatch(r"((/storage/v1/b/.*)/o/.*)\?alt=media", request.path):
            require("GET", found[2], "storage.legacyObjectReader")
            return google.contents[found[1]]
        form = r"/v1/(projects/.*/secrets/[^/:]*)(?:/versions/(\w+))?:(\w+)"
        secret, number, verb = re.fullmatch(form, request.path.removesuffix("?alt=json")).groups()
        method, role = ("GET", "secretAccessor") if verb == "access" else ("POST", "secretVersionManager")
        require(method, f"/secrets/v1/{secret}", f"secretmanager.{role}")
        versions = self.versions.setdefault(secret, [])
        if verb == "addVersion":
            versions.append(json.loads(body)["payload"])
        elif verb == "destroy":
            versions[int(number) - 1] = None
        elif not versions:
            error = {"code": 404, "message": f"Secret [{secret}] not found or has no versions.", "status": "NOT_FOUND"}
            raise Refusal(404, json.dumps({"error": error}))
        payload = {"payload": versions[-1]} if verb == "access" else {}
        return json.dumps({"name": f"{secret}/versions/{len(versions)}", **payload}).encode()

    def secrets(self, example):
        """The value of each secret that has one, by the secret's name."""
        found = {name: base64.b64decode(versions[-1]["data"]) for name, versions in self.versions.items() if versions}
        for address, secret in example.resources().items():
            if ".aws_secretsmanager_secret." in address:
                manager = self.clouds.aws("secretsmanager", secret["region"])
                with contextlib.suppress(manager.exceptions.ResourceNotFoundException):
                    found[secret["name"]] = manager.get_secret_value(SecretId=secret["arn"])["SecretString"]
        return {name: json.loads(value) for name, value in found.items()}


def matches(patterns, text):
    return any(
        fnmatch.fnmatchcase(text, pattern) for pattern in ([patterns] if isinstance(patterns, str) else patterns)
    )


class Handler(http.server.BaseHTTPRequestHandler):
    def handle_request(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        try:
            status, content = 200, self.server.apis.answer(self, body)
        except Refusal as refusal:
            status, content = refusal.status, refusal.text.encode()
        with contextlib.suppress(ConnectionError):
            self.send_response(status)
            self.send_header("Content-Length", len(content))
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_POST = do_PUT = handle_request

    def log_message(self, *_):
        pass
