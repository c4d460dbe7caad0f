"""What machines reach of the two clouds: their metadata servers, and their APIs under the real host names."""

import base64
import contextlib
import http.server
import ssl
import threading

from testing.harness import processes, tools, write_file
from testing.suites.machines.clouds.aws_apis import AwsApis
from testing.suites.machines.clouds.google_apis import GoogleApis
from testing.suites.machines.clouds.stand_ins import Answer
from testing.suites.machines.machine import GATEWAY, METADATA, run

AWS_REGIONS = "eu-west-1", "eu-central-1", "eu-north-1", "us-east-1", "us-east-2"
DOWNLOADS = "releases.example.com"
HOSTS = [
    DOWNLOADS,
    *(f"{service}.googleapis.com" for service in ("storage", "secretmanager", "sts")),
    *(f"{service}.{region}.amazonaws.com" for service in ("s3", "secretsmanager", "sts") for region in AWS_REGIONS),
]


def metadata_mock():
    module = "github.com/aws/amazon-ec2-metadata-mock"
    return tools.go_program("ec2-metadata-mock", module, "1.13.0", "cmd/ec2-metadata-mock")


class CloudApis:
    """`refused` lists the requests that a real cloud would have refused. `downloads` has the files of a web server."""

    def __init__(self, site, clouds):
        self.clouds, self.refused, self.downloads = clouds, [], {}
        self.aws = AwsApis(clouds, self.permit)
        self.google = GoogleApis(clouds, self.aws, self.permit)
        self.ca, key, self.pem = (site.folder / name for name in ("cloud-ca.pem", "cloud.key", "cloud.pem"))
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        run(f"{new} -subj /CN=ca -addext keyUsage=keyCertSign -keyout {key} -out {self.ca}".split())
        names = ",".join(f"DNS:{host}" for host in [*HOSTS, *(f"*.s3.{at}.amazonaws.com" for at in AWS_REGIONS)])
        extensions = f"-addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
        made = run(f"{new} -subj /CN=clouds {extensions} -CA {self.ca} -CAkey {key} -keyout -".split())
        self.pem.write_text(made.stdout)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.pem)
        for address in ((GATEWAY, 443), (METADATA, 80)):
            server = site.enter_context(Server(address, Handler))
            server.apis = self
            if address[1] == 443:
                server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            site.callback(server.shutdown)

    def files(self, name):
        """The files by which a machine finds and trusts these servers."""
        hosts = HOSTS + [
            f"{one['bucket']}.s3.{one['region']}.amazonaws.com" for one in self.clouds.all("aws_s3_bucket")
        ]
        hosts = f"127.0.0.1 localhost {name}\n{METADATA} metadata.google.internal\n{GATEWAY} {' '.join(hosts)}\n"
        return {"/etc/hosts": hosts, "/etc/ssl/certs/ca-certificates.crt": self.ca.read_text()}

    def give_identity(self, machine, described):
        if described.cloud == "gcp":
            self.google.accounts[machine.address] = described
            return
        keys = {"Code": "Success", "Expiration": "2099-01-01T00:00:00Z", **self.aws.new_keys(described.identity_id)}
        values = {"iam-security-credentials": keys, "placement-region": described.region}
        config = {"metadata": {"values": values}, "imdsv2": True, "server": {"hostname": METADATA, "port": "80"}}
        run(machine.in_network("ip", "addr", "add", METADATA, "dev", "lo"))
        command = [metadata_mock(), "--config-file", write_file(machine.folder, "metadata.json", config)]
        machine.helpers.enter_context(processes.background(machine.in_network(*command), machine.folder / "mock.log"))

    def permit(self, is_allowed, what):
        if not is_allowed:
            self.refused.append(what)
            raise PermissionError(f"AccessDenied: {what}")

    def answer(self, request):
        host = request.headers["Host"]
        if host == METADATA:
            return Answer(b"Terraform's providers look for a metadata server too", 404)
        if any(f".{region}." in host for region in self.clouds.lost_regions):
            return Answer(b"the region is lost", 503)
        if host == DOWNLOADS:
            return Answer(self.downloads[request.path].read_bytes())
        return (self.aws if host.endswith(".amazonaws.com") else self.google).answer(request)

    def secrets(self):
        """The text of each secret that has one, by the secret's id."""
        found = {name: base64.b64decode(all[-1]["data"]).decode() for name, all in self.google.versions.items() if all}
        regions = set(AWS_REGIONS) - self.clouds.lost_regions
        for manager in (self.clouds.aws("secretsmanager", region) for region in regions):
            for secret in manager.list_secrets()["SecretList"]:
                with contextlib.suppress(manager.exceptions.ResourceNotFoundException):
                    found[secret["ARN"]] = manager.get_secret_value(SecretId=secret["ARN"])["SecretString"]
        return found


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128


class Handler(http.server.BaseHTTPRequestHandler):
    def handle_request(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        try:
            answer = self.server.apis.answer(self)
        except PermissionError as refusal:
            answer = Answer(str(refusal).encode(), 403)
        with contextlib.suppress(OSError):
            self.send_response_only(answer.status)
            for header in ({"Content-Length": len(answer.body)} | answer.headers).items():
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(answer.body)

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = handle_request
