"""The ways to install the chart."""

import os
import re

import pytest

from testing.harness import otlp, ports, processes, write_file
from testing.harness.client import CALLS, Client
from testing.harness.kubernetes import CHART, TENANT_KEY, Release, load_image, merged
from testing.harness.peers import prometheus_image
from testing.harness.server import default_binary
from testing.harness.waiting import eventually
from testing.suites.kubernetes.load import timed

ZONE = "topology.kubernetes.io/zone"


def test_notes_lead_from_the_defaults_to_the_first_answer(image, tmp_path):
    # This is the namespace of the guide. It makes a Service's name end in .tributary, which nodes reserve.
    with Release(tmp_path, {"image": image}, "tributary") as release:
        with timed("From helm install to the first answer"):
            with timed("helm install --wait"):
                notes = release.apply().split("NOTES:")[1]
            *forwards, create_key, send, query = re.findall(r"^  (\S.*(?:\n    .*)*)", notes, re.M)
            script = [
                "trap 'kill $(jobs -p)' EXIT",
                *forwards,
                create_key,
                f"until {send} --fail; do sleep 0.5; done",
                f"until {query} | grep shop; do sleep 0.5; done",
            ]
            processes.run(["bash", "-ec", "\n".join(script)], env=os.environ | {"no_proxy": "*"})
        status = release.kubectl("exec", "tributary-core-0", "--", "tributary", "ctl", "core", "list")
        for pod in release.pods("core").values():
            assert release.get("node", pod["spec"]["nodeName"])["metadata"]["labels"].get(ZONE, "") in status
        assert len({pod["spec"]["nodeName"] for pod in release.pods("core").values()}) == 3


def test_single_node_keeps_its_counts_over_a_restart(image, tmp_path):
    with Release(tmp_path, {"image": image, "requireApiKeys": False}) as release:
        with timed("A single node"):
            release.apply("-f", CHART / "examples/single-node.yaml")
        send_when_reachable(Client(host=release.client("otlp").host), "shop")
        release.kubectl("delete", "pod", "tributary-core-0")
        release.await_ready("core", 1)
        core = Client(host=release.client("core").host)
        eventually(core.is_up)
        core.await_total(CALLS, 10)


def test_clients_verify_the_services_with_the_published_ca(empty):
    empty.apply(tls={"enabled": True})
    ca = write_file(empty.directory, "ca.pem", empty.get("configmap", "tributary-ca")["data"]["ca.pem"])
    for service, port, path in (("otlp", 4318, "v1/traces"), ("core", 9090, "api/v1/labels")):
        host = f"tributary-{service}.{empty.namespace}.svc"
        flags = "--cacert", ca, "--resolve", f"{host}:{port}:{empty.client(service).host}", "--noproxy", "*"
        processes.run(["curl", *flags, "--retry", "5", "--retry-connrefused", f"https://{host}:{port}/{path}"])


def test_edges_elsewhere_forward_through_the_external_services(empty, values, tmp_path):
    addresses = empty.get("nodes")["items"][0]["status"]["addresses"]
    node = next(address["address"] for address in addresses if address["type"] == "InternalIP")
    empty.apply(core={"external": {"enabled": True, "type": "NodePort", "hosts": [node]}}, edge={"replicas": 0})
    links, cores = ([f"{node}:{first + 2 * number}" for number in range(3)] for first in (30740, 30741))

    def token(region):
        return empty.ctl("edge", "token", "--region", region, "--uses", "2", "--host", "127.0.0.1")["token"]

    edge = Client(ports.free_offset()).with_key(TENANT_KEY, None)
    config = write_file(tmp_path, "edge.yaml", {"link": {"cores": links}, "listen": {"require_api_keys": "always"}})
    command = [default_binary(), "edge", "--config", config, "--join", ",".join(cores), f"--port-offset={edge.offset}"]
    environment = os.environ | {"TRIBUTARY_TOKEN": token("outside")}
    with processes.background(command, tmp_path / "edge.log", cwd=tmp_path, env=environment):
        send_when_reachable(edge, "outside")
        empty.client("core").await_total(f'{CALLS}{{region="outside"}}', 10)

    join = {"addresses": cores, "linkAddresses": links, "secretName": "join"}
    with Release(tmp_path, merged(values, {"core": {"enabled": False}, "edge": {"join": join}})) as edges:
        edges.set_secret("join", token=token("elsewhere"))
        edges.apply(edge={"region": "elsewhere"})
        send_when_reachable(edges.client("otlp"), "elsewhere")
        empty.client("core").await_total(f'{CALLS}{{region="elsewhere"}}', 10)


@pytest.mark.needs("prometheus")
def test_prometheus_agent_scrapes_the_annotated_pods(empty, tmp_path):
    tag = load_image(prometheus_image.archive(tmp_path), tmp_path, "prometheus")
    objects = (CHART / "examples/prometheus-agent/agent.yaml").read_text()
    objects = objects.replace(prometheus_image.NAME, f"tributary:{tag}")
    objects = objects.replace("namespace: tributary", f"namespace: {empty.namespace}")
    empty.set_secret("prometheus-agent", key="the-key-of-the-prometheus-agent")
    empty.apply("-f", CHART / "examples/prometheus-agent.yaml")
    try:
        empty.kubectl("apply", "--warnings-as-errors", "-f-", input=objects)
        empty.kubectl("rollout", "status", "deployment/prometheus-agent")
        [series] = empty.client("core").await_total(f'up{{job="pods",namespace="{empty.namespace}"}}', 1)
        assert dict(series)["pod"].startswith("prometheus-agent-")
    finally:
        print(empty.kubectl("logs", "deployment/prometheus-agent", fails=None))
        empty.kubectl("delete", "--ignore-not-found", "-f-", input=objects)


def send_when_reachable(client, service):
    def probe():
        try:
            otlp.send(client, otlp.spans(10, service, "GET /cart"))
        except ConnectionRefusedError:
            return False
        return True

    eventually(probe)
