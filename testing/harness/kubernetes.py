"""A Kubernetes cluster, and releases of the Helm chart in it."""

import contextlib
import hashlib
import io
import json
import os
import shlex
import signal
import tarfile
import time
import uuid
from pathlib import Path

from testing.harness import ROOT, processes, write_file
from testing.harness.client import Client
from testing.harness.faults import enter_network
from testing.harness.server import ctl_successes, default_binary
from testing.harness.waiting import eventually

CHART, SCRIPT = ROOT / "deploy/helm", Path(__file__).with_suffix(".sh")
# The files of values with which the chart is checked, by their names.
VALUES = {"defaults": "/dev/null"} | {path.stem: path for path in sorted(CHART.glob("examples/*.yaml"))}
OPERATOR_KEY, TENANT_KEY = "an-operator-key-that-only-tests-use", "a-tenant-key-that-only-tests-use"
WAIT_SECONDS = 240


@contextlib.contextmanager
def cluster():
    """Uses the cluster that KUBECONFIG names, or else that of kubernetes.sh, which it starts unless it is running.

    Yields a function that frees the volumes of deleted claims.
    """
    if "KUBECONFIG" in os.environ:
        yield lambda: None
        return
    with contextlib.ExitStack() as stack:
        if processes.run([SCRIPT, "run", "true"], fails=None).returncode:
            stack.callback(processes.run, [SCRIPT, "down"])
            processes.run([SCRIPT, "up"], timeout=None)
        path, config = processes.run([SCRIPT, "run", "printenv", "PATH", "KUBECONFIG"]).stdout.splitlines()
        stack.callback(os.environ.update, PATH=os.environ["PATH"])
        stack.callback(os.environ.pop, "KUBECONFIG")
        os.environ.update(PATH=path, KUBECONFIG=config)
        stack.callback(enter_network, stack.enter_context(open("/proc/thread-self/ns/net")))
        enter_network(stack.enter_context(open("/run/netns/tributary-k8s")))
        yield lambda: processes.run([SCRIPT, "recycle"])


def image_archive(directory):
    """The archive that TRIBUTARY_IMAGE names, or else one with the binary under test."""
    if "TRIBUTARY_IMAGE" in os.environ:
        return Path(os.environ["TRIBUTARY_IMAGE"])
    library = Path(os.environ["ROCKSDB_PREBUILT_DIR"], "librocksdb.so")
    processes.run([ROOT / "deploy/dist/pack", "--rocksdb", library, default_binary(), directory], timeout=None)
    return next(Path(directory).glob("*.image.tar"))


def load_image(archive, directory, prefix):
    """Gives the image to all nodes, under a tag that depends on its content, and returns that tag."""
    tag, copy = f"{prefix}-{hashlib.sha256(archive.read_bytes()).hexdigest()[:12]}", Path(directory, "tagged.tar")
    with tarfile.open(archive) as source, tarfile.open(copy, "w") as target:
        for member in source:
            content = source.extractfile(member)
            if member.name == "manifest.json":
                text = json.dumps([json.load(content)[0] | {"RepoTags": [f"tributary:{tag}"]}]).encode()
                member.size, content = len(text), io.BytesIO(text)
            if member.name not in ("index.json", "oci-layout"):  # These would override the tag.
                target.addfile(member, content)
    command = shlex.split(os.environ.get("KUBERNETES_LOAD_IMAGE", "")) or [SCRIPT, "load"]
    processes.run([*command, copy], timeout=WAIT_SECONDS)
    return tag


def merged(values, changes):
    return values | {
        name: merged(values[name], new) if isinstance(new, dict) and name in values else new
        for name, new in changes.items()
    }


class Release:
    """The release `tributary` in a namespace of its own, which enforces the Pod Security standard `restricted`."""

    def __init__(self, directory, values, namespace=None):
        self.directory, self.values = Path(directory), values
        self.namespace = namespace or f"tributary-{uuid.uuid4().hex[:6]}"

    def __enter__(self):
        self.create_namespace()
        return self

    def __exit__(self, *_):
        self.save_logs()
        self.helm("uninstall", "tributary", fails=None)
        self.kubectl("delete", "pods", "--all", "--force", "--grace-period=0")
        self.kubectl("delete", "namespace", self.namespace, "--wait=false")

    def create_namespace(self):
        self.kubectl("create", "namespace", self.namespace)
        self.kubectl("label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        self.set_secret("keys", operator=OPERATOR_KEY, tenant=TENANT_KEY)

    def set_secret(self, name, **entries):
        self.create("Secret", name, stringData=entries)

    def create(self, kind, name, api="v1", **fields):
        """Creates an object, or changes it."""
        manifest = {"apiVersion": api, "kind": kind, "metadata": {"name": name}} | fields
        self.kubectl("apply", "--server-side", "--field-manager=helm", "-f-", input=json.dumps(manifest))

    def apply(self, *flags, wait=True, **changes):
        """Installs or upgrades the release with these changes of its values, and returns what Helm prints."""
        self.values = merged(self.values, changes)
        flags += ("--wait", f"--timeout={WAIT_SECONDS}s") if wait else ()
        return self.helm("upgrade", "--install", "tributary", CHART, "-f", self.values_file(), *flags).stdout

    def values_file(self):
        return write_file(self.directory, f"{self.namespace}/values.yaml", self.values)

    def helm(self, *arguments, **options):
        return processes.run(["helm", "-n", self.namespace, *arguments], timeout=WAIT_SECONDS + 30, **options)

    def kubectl(self, *arguments, **options):
        return processes.run(["kubectl", "-n", self.namespace, *arguments], timeout=WAIT_SECONDS, **options).stdout

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "-o", "json"))

    def ctl(self, *arguments):
        """Runs `tributary ctl` in core 0, and returns its JSON output."""
        return json.loads(self.ctl_text(*arguments, "-o", "json"))

    def ctl_text(self, *arguments):
        command = "tributary", "ctl", *arguments, "--api-key-file", "-"
        options = {"input": OPERATOR_KEY, "successes": ctl_successes(arguments)}
        return self.kubectl("exec", "-i", "tributary-core-0", "--", *command, **options)

    def client(self, service, key=TENANT_KEY):
        """A client of the Service `otlp` or `core`."""
        return Client(host=self.get("service", f"tributary-{service}")["spec"]["clusterIP"]).with_key(key, None)

    def pods(self, role=None):
        """The pods by their names."""
        selector = f"app.kubernetes.io/component={role}" if role else "app.kubernetes.io/name=tributary"
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", "-l", selector)["items"]}

    def await_ready(self, role, count):
        """Waits until the role has exactly `count` pods, and all of them are ready."""
        eventually(lambda: list(map(is_ready, self.pods(role).values())) == [True] * count, WAIT_SECONDS, every=1)

    def delete_claims(self, role, numbers):
        self.kubectl("delete", "pvc", "--wait=false", *(f"data-tributary-{role}-{number}" for number in numbers))

    def kill(self, pod):
        """Sends SIGKILL to the pod's process. Kubernetes has no call for that, so the node must be on this machine."""
        container = self.get("pod", pod)["status"]["containerStatuses"][0]["containerID"].split("//")[1]
        for groups in Path("/proc").glob("[0-9]*/cgroup"):
            with contextlib.suppress(OSError):
                if container in groups.read_text():
                    return os.kill(int(groups.parent.name), signal.SIGKILL)
        raise AssertionError(f"the process of {pod} does not run on this machine")

    def save_logs(self):
        """Writes the log of each pod to a file, whose end the report of a failed test shows."""
        for pod in self.pods():
            with processes.open_log(self.directory / self.namespace / f"{pod}-{time.time():.0f}.log") as log:
                log.write(self.kubectl("logs", pod, fails=None).encode())


def is_ready(pod):
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
