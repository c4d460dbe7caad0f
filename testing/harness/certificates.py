"""A user's own CA, and clients that present its certificates."""

import ssl
import tempfile
from dataclasses import dataclass
from pathlib import Path

import grpc

from testing.harness import processes, tools

NEW_KEY = "openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"


class Authority:
    def __init__(self, directory):
        tools.require("openssl")
        self.directory = Path(tempfile.mkdtemp(dir=directory))
        self.file, self.key = self.directory / "ca.pem", self.directory / "ca.key"
        processes.run([*NEW_KEY, "-x509", "-subj", "/CN=Collectors", "-out", self.file, "-keyout", self.key])

    def config(self, tenants):
        """The field of the section `listen` that gives each of these names its tenant."""
        return {"client_certificates": {"ca_file": self.file, "tenants": tenants}}

    def issue(self, name, common_name="client", days=1, san_type=None):
        """A client certificate for a DNS name or a URI. With `days=0`, it expires after the current second."""
        home = Path(tempfile.mkdtemp(dir=self.directory))
        issued = ClientCertificate(home / "client.pem", home / "client.key")
        san_type = san_type or ("URI" if ":" in name else "DNS")
        names = "-subj", f"/CN={common_name}", "-addext", f"subjectAltName={san_type}:{name}"
        request = processes.run([*NEW_KEY, *names, "-addext", "extendedKeyUsage=clientAuth", "-keyout", issued.key])
        command = f"openssl x509 -req -copy_extensions copy -days {days}".split()
        processes.run([*command, "-CA", self.file, "-CAkey", self.key, "-out", issued.file], input=request.stdout)
        return issued


@dataclass(frozen=True)
class ClientCertificate:
    """The methods return the settings of a client that presents this certificate, and trusts `ca_file`."""

    file: Path
    key: Path

    def tls(self, ca_file):
        context = ssl.create_default_context(cafile=ca_file)
        context.load_cert_chain(self.file, self.key)
        return context

    def grpc(self, ca_file):
        return grpc.ssl_channel_credentials(ca_file.read_bytes(), self.key.read_bytes(), self.file.read_bytes())
