"""Places for a backup. Each is a context manager whose `config` is the section `backup` of a core."""

import contextlib
import http.client
import http.server
import json
import os
import shutil
import socket
import threading
from pathlib import Path

from testing.harness import ports, processes, tools, write_file
from testing.harness.waiting import eventually

KEY = "an encryption key that only tests use"
BUCKET = "metrics"


class Bucket(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.directory, self.port = Path(directory, "bucket"), ports.free_port()
        self.endpoint = f"http://127.0.0.1:{self.port}"

    def configure(self, url, **credentials):
        lines = "".join(f"{name}={value}\n" for name, value in credentials.items())
        self.url, key_file = url, write_file(self.directory, "backup.key", KEY)
        self.config = {
            "url": url,
            "encryption_key_file": key_file,
            "credentials_file": write_file(self.directory, "env", lines),
        }

    def serve(self, *command, **options):
        """Starts a server, and waits until it listens."""
        running = processes.background([str(word) for word in command], self.directory / "server.log", **options)
        self.process = self.enter_context(running)
        eventually(self._listens)

    def _listens(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class Folder(Bucket):
    def __enter__(self):
        self.configure(f"file://{self.directory}/objects")
        return self


class Minio(Bucket):
    """With `object_lock`, no object can be changed or removed for a day."""

    USER, PASSWORD = "tributary", "a password that only tests use"

    def __init__(self, directory, object_lock=False):
        super().__init__(directory)
        self.object_lock = object_lock

    @staticmethod
    def programs():
        """The folder with `minio` and `mc`, if there is a way to get them."""
        if "MINIO_PREFIX" in os.environ:
            return Path(os.environ["MINIO_PREFIX"], "bin")
        if shutil.which("micromamba"):
            command = ["micromamba", "create", "-y", "-c", "conda-forge", "minio-server", "minio-client", "-p"]
            return tools.installed("minio", lambda home: tools.run([*command, home / "env"])) / "env/bin"
        return None

    def __enter__(self):
        self.start()
        self.mc("mb", *(["--with-lock"] if self.object_lock else []), f"minio/{BUCKET}")
        if self.object_lock:
            self.mc("retention", "set", "--default", "compliance", "1d", f"minio/{BUCKET}")
        self.mc("admin", "user", "add", "minio", self.USER, self.PASSWORD)
        self.mc("admin", "policy", "attach", "minio", "readwrite", "--user", self.USER)
        url = f"s3://{BUCKET}/prod?endpoint={self.endpoint}"
        self.configure(url, AWS_ACCESS_KEY_ID=self.USER, AWS_SECRET_ACCESS_KEY=self.PASSWORD)
        return self

    def start(self):
        root = {
            "MINIO_ROOT_USER": "root",
            "MINIO_ROOT_PASSWORD": "password",
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
        }
        address = f"--address=127.0.0.1:{self.port}"
        self.serve(self.programs() / "minio", "server", self.directory / "objects", address, env=os.environ | root)
        eventually(lambda: self.mc("ls", "minio"))

    def mc(self, *arguments):
        environment = os.environ | {"MC_HOST_minio": f"http://root:password@127.0.0.1:{self.port}"}
        command = [self.programs() / "mc", "--config-dir", self.directory / "mc", *arguments]
        return processes.run(command, env=environment)


class Azurite(Bucket):
    ACCOUNT, SECRET = "tributary", "YSBzZWNyZXQgdGhhdCBvbmx5IHRlc3RzIHVzZQ=="

    @staticmethod
    def install():
        return tools.node_modules("azurite", ["azurite@3.38.0", "@azure/storage-blob@12.34.0"])

    def __enter__(self):
        modules = self.install()
        environment = os.environ | {"AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.SECRET}", "NODE_PATH": str(modules)}
        flags = "--blobPort", self.port, "--inMemoryPersistence", "--skipApiVersionCheck", "--disableTelemetry"
        self.serve(modules / ".bin/azurite-blob", *flags, env=environment)
        endpoint = f"{self.endpoint}/{self.ACCOUNT}"
        create = f"""const {{ ContainerClient, StorageSharedKeyCredential: Key }} = require("@azure/storage-blob");
            new ContainerClient("{endpoint}/{BUCKET}", new Key("{self.ACCOUNT}", "{self.SECRET}")).create();"""
        processes.run(["node", "-e", create], env=environment)
        url = f"az://{BUCKET}/prod?account={self.ACCOUNT}&endpoint={endpoint}"
        self.configure(url, AZURE_STORAGE_ACCOUNT_KEY=self.SECRET)
        return self


def fake_gcs_server():
    return tools.go_program("fake-gcs-server", "github.com/fsouza/fake-gcs-server", "1.56.1")


class FakeGcs(Bucket):
    def __enter__(self):
        program = fake_gcs_server()
        (self.directory / "seed" / BUCKET).mkdir(parents=True)
        flags = "-scheme=http", "-backend=memory", "-host=127.0.0.1", f"-port={self.port}"
        self.serve(program, *flags, f"-public-host=127.0.0.1:{self.port}", f"-data={self.directory}/seed")
        proxy = self.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), _XmlUploads))
        proxy.upstream_port = self.port
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.callback(proxy.shutdown)
        self.configure(f"gs://{BUCKET}/prod?endpoint=http://127.0.0.1:{proxy.server_port}", GOOGLE_BEARER_TOKEN="any")
        return self


class _XmlUploads(http.server.BaseHTTPRequestHandler):
    """A proxy for fake-gcs-server, which takes uploads by Google's XML API only at signed URLs, and sends no ETag."""

    def forward(self):
        body, is_upload = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.command == "PUT"
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream_port)) as upstream:
            headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
            upstream.request(self.command, self.path + ("?X-Goog-Algorithm=none" if is_upload else ""), body, headers)
            response = upstream.getresponse()
            content = response.read()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name != "Transfer-Encoding":
                self.send_header(name, value)
        if is_upload and response.status == 200:
            self.send_header("ETag", json.loads(content)["etag"])
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_PUT = do_DELETE = forward
