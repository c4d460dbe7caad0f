"""Installs other projects' programs, in pinned versions, into the cache folder. Each is installed on first use."""

import fcntl
import hashlib
import os
import shutil
import sys
import tempfile
from pathlib import Path

from testing.harness import ROOT, processes, write_file

ACTIONLINT = "1.7.12"
HELM = "4.2.0"
NFPM = "2.45.2"
OTEL_CLI = "0.4.5"


def folder():
    path = Path(os.environ["TRIBUTARY_CACHE"], "tools")
    path.mkdir(parents=True, exist_ok=True)
    return path


def run(command, timeout=3600, **options):
    """Runs a step of an installation, which may take many minutes."""
    return processes.run(command, timeout=timeout, **options)


def installed(name, install):
    """The folder `name` in the cache. `install(folder)` fills it once, while other processes that need it wait."""
    home = folder() / name
    with open(folder() / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (home / "ready").exists():
            print(f"Installing {name} into {folder()}", file=sys.stderr, flush=True)
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            install(home)
            (home / "ready").touch()
    return home


def digest(*parts):
    """A short hash, for the name of an installation that depends on these values."""
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:12]


def require(*programs, **packages):
    """Installs the Debian packages of missing programs: `require("curl", nft="nftables")`."""
    packages |= {program: program for program in programs}
    if missing := [package for program, package in packages.items() if not shutil.which(program)]:
        with open(folder() / "packages.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            run([ROOT / ".ci/setup", "packages", *missing])


def require_toolchains(*names):
    """Fails, and says what to install, if one of these is missing or too old: `require_toolchains("java", "maven")`."""
    run([ROOT / ".ci/setup", "toolchains", *names])


def venv(name, packages):
    """The folder with the programs of a virtual environment that has these Python packages."""
    python = os.path.realpath(sys.executable)

    def install(home):
        run([python, "-m", "venv", home])
        run([home / "bin/python", "-m", "pip", "install", "--quiet", "--no-input", *packages])

    return installed(f"{name}-{digest(packages, python, sys.version)}", install) / "bin"


def go_program(name, module, version, package=""):
    """Builds a Go program as a dependency of an empty module, because `go install` refuses `replace` directives."""

    def install(home):
        require_toolchains("go")
        write_file(home, "go.mod", f"module tools\n\ngo 1.27\n\nrequire {module} v{version}\n")
        run(["go", "build", "-mod=mod", "-o", name, f"{module}/{package}".rstrip("/")], cwd=home)

    return installed(f"{name}-v{version}", install) / name


def nfpm():
    return go_program("nfpm", "github.com/goreleaser/nfpm/v2", NFPM, "cmd/nfpm")


def conda_program(name, package, version):
    """A program on the path, or else that of a package from conda-forge."""

    def install(home):
        assert shutil.which("micromamba"), f"Install {name}, or micromamba."
        run([*"micromamba create -y -q -c conda-forge -p".split(), home / "conda", f"{package}={version}"])

    return shutil.which(name) or installed(f"{name}-{version}", install) / "conda/bin" / name


def actionlint():
    return conda_program("actionlint", "actionlint", ACTIONLINT)


def helm():
    return conda_program("helm", "kubernetes-helm", HELM)


def node_modules(name, packages):
    """The folder with these npm packages."""

    def install(home):
        require_toolchains("node")
        run(["npm", "install", "--prefix", home, "--ignore-scripts", "--no-audit", "--no-fund", *packages])

    return installed(f"{name}-{digest(packages)}", install) / "node_modules"


def debian_program(package, name):
    """A program of a Debian package that is only unpacked, because installing it would start a server."""

    def install(home):
        with tempfile.TemporaryDirectory() as download:
            command = ["apt-get", "download", "-q", package]
            if run(command, cwd=download, fails=None).returncode:  # The package lists may be missing or old.
                run(["apt-get", "update", "-q"])
                run(command, cwd=download)
            run(["dpkg", "-x", *Path(download).glob("*.deb"), home])

    return installed(f"debian-{package}", install) / "usr/bin" / name


def otel_cli():
    return os.environ.get("OTEL_CLI") or go_program("otel-cli", "github.com/equinix-labs/otel-cli", OTEL_CLI)


def promtool():
    if preset := os.environ.get("PROMTOOL"):
        return preset
    # Debian 12 has it in the server's package, and Debian 13 in one of its own.
    program = debian_program("prometheus", "promtool")
    return program if program.exists() else debian_program("promtool", "promtool")


def prometheus():
    return os.environ.get("PROMETHEUS_BIN") or debian_program("prometheus", "prometheus")


def self_signed_certificate(directory):
    """Writes a new certificate for 127.0.0.1 and its private key, and returns the paths of both."""
    require("openssl")
    certificate, key = Path(directory, "certificate.pem"), Path(directory, "key.pem")
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run([*command.split(), *extensions.split(), "-out", certificate, "-keyout", key])
    return certificate, key
