"""What the checks of this folder share: a network of their own, a real Alertmanager, and ways to cut a node off."""
import contextlib
import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[1:1] = [os.path.join(ROOT, "testing", "e2e"), os.path.join(ROOT, "testing", "bench", "peers")]

import lib  # noqa: E402
from report import Report  # noqa: E402
from rules import Recorder, write_file  # noqa: E402

CLONE_NEWNET = 0x40000000


def run(name, walk):
    """Runs a check in a network namespace of its own. Its folder is kept only if it fails."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET):
        sys.exit("This check needs root, since it runs in a network namespace of its own.")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    report, directory = Report(), tempfile.mkdtemp(prefix=f"tributary-{name}-")
    report.run(name, walk, directory)
    if not report.failed:
        shutil.rmtree(directory)
    report.summary()


@contextlib.contextmanager
def alertmanager(directory, port=9093):
    """Runs an Alertmanager that passes each alert on within a second, and yields the webhook behind it."""
    webhook = Recorder()
    webhook.alertmanager = f"127.0.0.1:{port}"
    route = {"receiver": "webhook", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s", "repeat_interval": "4h"}
    receivers = [{"name": "webhook", "webhook_configs": [{"url": webhook.url}]}]
    home = os.path.join(directory, f"alertmanager-{port}")
    os.mkdir(home)
    config = write_file(home, "config.yml", {"route": route, "receivers": receivers})
    command = ["prometheus-alertmanager", f"--config.file={config}", f"--storage.path={home}", "--cluster.listen-address=",
               f"--web.listen-address={webhook.alertmanager}"]  # fmt: skip
    with open(os.path.join(home, "server.log"), "w") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)

    def is_ready():
        with contextlib.suppress(OSError):
            return lib.http_request(port, "GET", "/-/ready").status == 200 or None

    try:
        lib.eventually(30, is_ready)
        yield webhook
    finally:
        process.kill()
        process.wait()


def config(webhook, *urls):
    """The configuration of a core that sends to the Alertmanager in front of this webhook, and to further ones."""
    managers = [{"url": url} for url in (f"http://{webhook.alertmanager}", *urls)]
    return {"store": {"shards": 8}, "rules": {"alertmanagers": managers}}


def evaluator(fleet):
    name = lib.eventually(60, lambda: fleet.running()[0].ctl("status")["evaluator"], every=1)
    return next(core for core in fleet.cores if core.name == name.removeprefix("core/"))


@contextlib.contextmanager
def cut_off(node):
    """Drops the packets of the node's links. Its clients still reach it."""
    sockets = subprocess.run(["ss", "-Huanp"], capture_output=True, text=True, check=True).stdout
    ports = ", ".join(re.findall(rf":(\d+) .*pid={node.process.pid},", sockets))
    chain = f"type filter hook input priority 0; udp dport {{ {ports} }} drop; udp sport {{ {ports} }} drop;"
    subprocess.run(["nft", "-f", "-"], input=f"table inet cut {{ chain cut {{ {chain} }}; }}\n", text=True, check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True)


def sleep_until(moment):
    time.sleep(max(0, moment - time.time()))
