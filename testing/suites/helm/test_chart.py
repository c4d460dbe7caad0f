"""`helm lint`, and what the chart renders."""

import json
import re

import pytest

from testing.harness import processes, tools
from testing.harness.kubernetes import CHART, VALUES

PRODUCTION = "-f", CHART / "examples/production.yaml"
BALANCER = "-f", CHART / "examples/load-balancer.yaml"


def template(*flags, **options):
    return processes.run([tools.helm(), "template", "tributary", CHART, *flags], **options)


def manifest(kind, name, *flags):
    """The text of one object."""
    objects = template(*flags).stdout.split("\n---\n")
    [text] = [text for text in objects if f"kind: {kind}\nmetadata:\n  name: tributary-{name}\n" in text]
    return text


@pytest.mark.parametrize("values", VALUES.values(), ids=list(VALUES))
def test_lint_has_no_findings(values):
    processes.run([tools.helm(), "lint", "--strict", CHART, "-f", values])


def test_scaling_and_declarations_leave_the_pod_templates_unchanged():
    def pod_templates(*flags):
        rendered = template("--show-only", "templates/statefulsets.yaml", *flags).stdout
        return [line for line in rendered.splitlines() if not line.startswith("  replicas:")]

    changes = {"core": {"replicas": 5}, "edge": {"replicas": 6}, "tenants": {"shop": {}}, "slos": {"shop": ""}}
    assert pod_templates() == pod_templates(*(f"--set-json={name}={json.dumps(new)}" for name, new in changes.items()))


@pytest.mark.parametrize(
    ("example", "role", "folder"),
    [
        ("single-sign-on", "core", "/etc/tributary-oidc"),
        ("production", "core", "/etc/tributary-backup"),
        ("client-certificates", "edge", "/etc/tributary-clients"),
    ],
)
def test_file_is_configured_and_mounted_only_for_its_role(example, role, folder):
    objects = template("-f", CHART / f"examples/{example}.yaml").stdout.split("\n---\n")
    [pods] = [text for text in objects if folder in text]
    assert f"{folder}/" in pods and f"mountPath: {folder}" in pods
    assert f"kind: StatefulSet\nmetadata:\n  name: tributary-{role}\n" in pods


@pytest.mark.parametrize(("role", "name"), [("edge", "otlp"), ("core", "core")])
@pytest.mark.parametrize("kind", ["ClusterIP", "NodePort", "LoadBalancer"])
def test_service_has_the_fields_that_its_type_allows(role, name, kind):
    values = {"type": kind, "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["192.0.2.0/24"]}
    service = manifest("Service", name, f"--set-json={role}.service={json.dumps(values)}")
    assert ("externalTrafficPolicy: Local" in service) == (kind != "ClusterIP")
    assert ('loadBalancerSourceRanges: ["192.0.2.0/24"]' in service) == (kind == "LoadBalancer")


def test_configuration_is_checked_only_by_an_upgrade():
    assert "kind: Job" not in template().stdout
    job = manifest("Job", "check-edge-config", "--is-upgrade", "--set=config.edge.max_span_age=1h")
    assert "max_span_age: 1h" in job
    assert "kind: Job" not in template("--is-upgrade", "--set=checkConfig=false").stdout


def test_load_balancer_keeps_a_client_on_one_edge_by_default():
    service = manifest("Service", "otlp", *BALANCER)
    assert "externalTrafficPolicy: Local" in service and "sessionAffinity: ClientIP" in service


@pytest.mark.parametrize(("role", "grace"), [("core", 60), ("edge", 330)])
def test_pods_wait_for_a_load_balancer_before_they_stop(role, grace):
    def seconds(*flags):
        pods = manifest("StatefulSet", role, *flags)
        return [int(found) for found in re.findall(r"(?:GracePeriodSeconds|preStop.*seconds): (\d+)", pods)]

    assert seconds(*BALANCER) == [grace + 35, 35]
    assert seconds() == seconds(*BALANCER, "--kube-version=1.29.0") == [grace]


def test_edges_elsewhere_can_reach_the_admin_port_on_443():
    service = manifest("Service", "core-0-external", *PRODUCTION, "--set", "core.external.extraAdminPort=443")
    assert "port: 443, targetPort: 7444" in service and "port: 7444" in service


def test_production_opens_the_ports_of_the_cores_only_to_its_edges():
    for number in range(3):
        service = manifest("Service", f"core-{number}-external", *PRODUCTION)
        assert 'loadBalancerSourceRanges: ["203.0.113.0/24"]' in service and "externalTrafficPolicy: Local" in service
    rules = manifest("NetworkPolicy", "network", *PRODUCTION).split("- ports:")
    pods, edges = (rule for rule in rules if "7443" in rule or "7444" in rule)
    assert "podSelector" in pods and "cidr: 203.0.113.0/24" in edges


def test_production_tells_the_ingress_that_the_pods_speak_tls():
    ingress = manifest("Ingress", "ingress", *PRODUCTION)
    assert 'ingressClassName: "nginx"' in ingress and "nginx.ingress.kubernetes.io/backend-protocol: HTTPS" in ingress


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ("edge.replica=3", "replica"),
        ("core.enabled=false", "edge.join"),
        ("core.enabled=false,edge.enabled=false", "at least one"),
        ("backup.url=s3://metrics/prod", "backup.secretName"),
        ("serviceMonitor.enabled=true", "serviceMonitor.apiKey"),
        ("core.external.enabled=true", "loadBalancerSourceRanges"),
        ("core.external.enabled=true,core.external.type=NodePort,networkPolicy.enabled=true", "externalEdgesFrom"),
    ],
)
def test_mistake_in_the_values_is_named(mistake, message):
    assert message in template("--set", mistake, fails=True).stderr
