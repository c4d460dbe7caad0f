"""What the chart renders. These tests start no pods."""

import json

import pytest

from testing.harness import processes
from testing.harness.kubernetes import CHART, Release

EXAMPLES = sorted((CHART / "examples").glob("*.yaml"))


def template(*flags, **options):
    return processes.run(["helm", "template", "tributary", CHART, *flags], **options)


@pytest.mark.parametrize("example", ["/dev/null", *EXAMPLES], ids=["defaults", *(path.stem for path in EXAMPLES)])
def test_api_server_accepts_the_objects_as_restricted(example, tmp_path):
    processes.run(["helm", "lint", "--strict", CHART, "-f", example])
    with Release(tmp_path, {}) as release:
        # The cluster does not know the kind ServiceMonitor.
        flags = "-n", release.namespace, "-f", example, "--set", "edge.drain=0,serviceMonitor.enabled=false"
        release.kubectl("create", "--dry-run=server", "--warnings-as-errors", "-f-", input=template(*flags).stdout)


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
    [config] = [text for text in objects if f"{folder}/" in text]
    [pods] = [text for text in objects if f"mountPath: {folder}" in text]
    assert f"kind: ConfigMap\nmetadata:\n  name: tributary-{role}\n" in config
    assert f"kind: StatefulSet\nmetadata:\n  name: tributary-{role}\n" in pods


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ("edge.replica=3", "replica"),
        ("core.enabled=false", "edge.join"),
        ("core.enabled=false,edge.enabled=false", "at least one"),
        ("backup.url=s3://metrics/prod", "backup.secretName"),
        ("serviceMonitor.enabled=true", "serviceMonitor.apiKey"),
    ],
)
def test_mistake_in_the_values_is_named(mistake, message):
    assert message in template("--set", mistake, fails=True).stderr
