"""What machines see of the two clouds: their metadata servers, and their APIs under the real host names.

moto answers for AWS. It checks nothing, so each request is checked here first: its signature by botocore, and its action by the
policies that Terraform has made. The answers for Google follow its REST reference.
"""
import base64
import contextlib
import fnmatch
import http.client
import http.server
import json
import os
import re
import secrets
import ssl
import subprocess
import threading
import urllib.parse

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import tools
from machine import GATEWAY, METADATA, run

METADATA_MOCK = "github.com/aws/amazon-ec2-metadata-mock/cmd/ec2-metadata-mock@v1.13.0"
GOOGLE_HOSTS = ["storage.googleapis.com", "secretmanager.googleapis.com"]


def metadata_mock():
    built = os.path.join(tools.folder(), "ec2-metadata-mock")
    if not os.path.exists(built):
        tools.run(["go", "install", METADATA_MOCK], env={**os.environ, "GOBIN": tools.folder()})
    return built


class Refusal(Exception):
    def __init__(self, status, text):
        self.status, self.text = status, text


class CloudApis:
    """`refused` lists the requests that a real cloud would have refused for their signature or their permissions."""

    def __init__(self, site, clouds, example):
        self.clouds, self.refused, self.allowed = clouds, [], 0
        self.iam = boto3.client("iam", "us-east-1", endpoint_url=clouds.url, aws_access_key_id="test", aws_secret_access_key="test")
        self.keys, self.bearers, self.accounts, self.versions = {}, {}, {}, {}
        resources = example.resources().items()
        self.hosts = GOOGLE_HOSTS + [f"{one['bucket']}.s3.{one['region']}.amazonaws.com" for at, one in resources if ".aws_s3_bucket." in at]
        regions = {one["region"] for at, one in resources if ".aws_secretsmanager_secret." in at}
        self.hosts += [f"{service}.{region}.amazonaws.com" for service in ("sts", "secretsmanager") for region in regions]
        self.certificate, key = f"{site.folder}/cloud.pem", f"{site.folder}/cloud.key"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=clouds", "-keyout", key, "-out", self.certificate,
            "-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in self.hosts))  # fmt: skip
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
        with open(self.certificate) as certificate:
            hosts = f"127.0.0.1 localhost {name}\n{METADATA} metadata.google.internal\n" + "".join(f"{GATEWAY} {host}\n" for host in self.hosts)
            return {"/etc/hosts": hosts, "/etc/ssl/certs/ca-certificates.crt": certificate.read()}

    def give_identity(self, machine, described):
        if described.cloud == "gcp":
            self.accounts[machine.address] = described
            return
        values = {"iam-security-credentials": {"Code": "Success", **self.new_keys(described.identity_id)}}
        config = os.path.join(machine.folder, "metadata.json")
        with open(config, "w") as text:
            json.dump({"metadata": {"values": values}, "imdsv2": True, "server": {"hostname": METADATA, "port": "80"}}, text)
        run(*machine.in_network("ip", "addr", "add", METADATA, "dev", "lo"))
        machine.helpers.append(subprocess.Popen(machine.in_network(metadata_mock(), "--config-file", config), stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL))

    def new_keys(self, role):
        keys = Credentials("ASIA" + secrets.token_hex(8).upper(), secrets.token_hex(10) + "/+" + secrets.token_hex(9), secrets.token_hex(80) + "/+==")
        self.keys[keys.access_key] = keys, role
        return {"AccessKeyId": keys.access_key, "SecretAccessKey": keys.secret_key, "Token": keys.token}

    def permit(self, is_allowed, what):
        if not is_allowed:
            self.refused.append(what)
            raise Refusal(403, f"AccessDenied: {what}")
        self.allowed += 1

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
            action, resource = f"s3:{request.command.title()}Object", f"arn:aws:s3:::{host.partition('.')[0]}{request.path}"
        names = self.iam.list_role_policies(RoleName=role)["PolicyNames"]
        statements = [one for name in names for one in self.iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]["Statement"]]
        self.permit(any(matches(one["Action"], action) and matches(one["Resource"], resource) for one in statements), f"{role}: {action} {resource}")
        return self.ask_moto(request, body)

    def signer(self, request, body):
        """Returns the role whose keys have signed the request."""
        key, region, service, names, signature = re.fullmatch(
            r"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/(.*?)/(.*?)/aws4_request, ?SignedHeaders=(.*?), ?Signature=(\w+)", request.headers["Authorization"]
        ).groups()
        (keys, role), host = self.keys[key], request.headers["Host"]
        again = AWSRequest(request.command, f"https://{host}{request.path}", {name: request.headers[name] for name in names.split(";")}, body)
        again.context["timestamp"], signer = request.headers["X-Amz-Date"], SigV4Auth(keys, service, region)
        is_signed = signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again) == signature
        self.permit(is_signed and request.headers["X-Amz-Security-Token"] == keys.token and f"{service}.{region}." in host, f"{role}: the signature for {host}")
        return role

    def ask_moto(self, request, body):
        connection = http.client.HTTPConnection(self.clouds.url.removeprefix("http://"))
        connection.request(request.command, request.path, body, dict(request.headers))
        answer = connection.getresponse()
        if answer.status != 200:
            raise Refusal(answer.status, answer.read().decode())
        return answer.read()

    def assume_role(self, form, request, body):
        role, claims = form["RoleArn"].rpartition("/")[2], json.loads(base64.urlsafe_b64decode(form["WebIdentityToken"].split(".")[1]))
        [trust] = self.iam.get_role(RoleName=role)["Role"]["AssumeRolePolicyDocument"]["Statement"]
        seen = {f"accounts.google.com:{key}": claims[claim] for key, claim in (("sub", "sub"), ("aud", "azp"), ("oaud", "aud"))}
        self.permit(trust["Condition"]["StringEquals"] == seen, f"{claims} for {role}")
        answer = self.ask_moto(request, body)
        found = (re.search(f"<{name}>(.*?)<".encode(), answer)[1].decode() for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
        keys = Credentials(*found)
        self.keys[keys.access_key] = keys, role
        return answer

    def google_metadata(self, request):
        account, url = self.accounts[request.client_address[0]], urllib.parse.urlsplit(request.path)
        self.permit(request.headers["Metadata-Flavor"] == "Google", "metadata without its header")
        if url.path == "/computeMetadata/v1/instance/service-accounts/default/token":
            bearer = "ya29." + secrets.token_urlsafe(100)
            self.bearers[f"Bearer {bearer}"] = account.identity
            return json.dumps({"access_token": bearer, "expires_in": 3599, "token_type": "Bearer"}, separators=(",", ":")).encode()
        assert url.path == "/computeMetadata/v1/instance/service-accounts/default/identity", url
        claims = {"aud": dict(urllib.parse.parse_qsl(url.query))["audience"], "azp": account.identity_id, "sub": account.identity_id}
        return b"header." + base64.urlsafe_b64encode(json.dumps(claims).encode()) + b".signature"

    def google(self, request, body):
        account = self.bearers[request.headers["Authorization"]]
        if found := re.fullmatch(r"/storage/v1/b/(.*)/o/(.*)\?alt=media", request.path):
            bucket = self.clouds.google_objects()[found[1]]
            self.permit(request.command == "GET" and account in bucket["readers"], f"{account}: {request.path}")
            return bucket["objects"][found[2]]
        secret, number, verb = re.fullmatch(r"/v1/(projects/.*/secrets/[^/:]*)(?:/versions/(\w+))?:(\w+)", request.path).groups()
        members = self.clouds.google_secrets()[secret]["readers" if verb == "access" else "writers"]
        self.permit(account in members and request.command == ("GET" if verb == "access" else "POST"), f"{account}: {request.path}")
        versions = self.versions.setdefault(secret, [])
        if verb == "addVersion":
            versions.append(json.loads(body)["payload"])
        elif verb == "destroy":
            versions[int(number) - 1] = None
        elif not versions:
            raise Refusal(404, json.dumps({"error": {"code": 404, "message": f"Secret [{secret}] not found or has no versions.", "status": "NOT_FOUND"}}))
        return json.dumps({"name": f"{secret}/versions/{len(versions)}", **({"payload": versions[-1]} if verb == "access" else {})}).encode()

    def secrets(self, example):
        """The value of each secret, by its name."""
        found = {name: json.loads(base64.b64decode(versions[-1]["data"])) for name, versions in self.versions.items() if versions}
        on_aws = [one for at, one in example.resources().items() if ".aws_secretsmanager_secret." in at]
        answers = self.clouds.aws(*(("secretsmanager", one["region"], "get_secret_value", {"SecretId": one["arn"]}) for one in on_aws)) if on_aws else []
        return found | {answer["Name"]: json.loads(answer["SecretString"]) for answer in answers}


def matches(patterns, text):
    return any(fnmatch.fnmatchcase(text, pattern) for pattern in ([patterns] if isinstance(patterns, str) else patterns))


class Handler(http.server.BaseHTTPRequestHandler):
    def handle_request(self):
        try:
            status, content = 200, self.server.apis.answer(self, self.rfile.read(int(self.headers["Content-Length"] or 0)))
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
