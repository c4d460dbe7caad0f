"""Tenants, API keys, rules and SLOs from the values, and the attributes of pods."""

from testing.harness import otlp
from testing.harness.client import CALLS
from testing.harness.kubernetes import TENANT_KEY
from testing.harness.waiting import eventually
from testing.suites.kubernetes.load import timed

FIRST_KEY, SECOND_KEY = "the-first-key-of-the-shop", "the-second-key-of-the-shop"
SECURITY = {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}}


def test_declarations_apply_without_a_restart(release):
    def containers():
        return {pod["status"]["containerStatuses"][0]["containerID"] for pod in release.pods().values()}

    def status_of(key):
        return otlp.post(release.client("otlp", key), otlp.as_json(otlp.spans(1, "shop", "GET /cart"))).status

    def rule_files():
        return {group["file"] for group in release.ctl("rule", "list", "--tenant", "shop")["groups"]}

    before = containers()
    release.set_secret("shop", key=FIRST_KEY)
    with timed("Until a new tenant's API key works"):
        release.apply(
            tenants={"shop": {"limits": {"label_sets": 1000000}}},
            apiKeys={"shop": {"secretName": "shop", "key": "key", "tenants": ["shop"], "scopes": ["write"]}},
            rules={"shop": {"one.yml": {"groups": [{"name": "one", "rules": [{"record": "one", "expr": "1"}]}]}}},
            slos={"shop": "availability: 99.95"},
        )
        eventually(lambda: status_of(FIRST_KEY) == 200)
    eventually(lambda: "kubernetes/one.yml" in rule_files())
    eventually(lambda: "99.95" in release.ctl_text("slo", "show", "--tenant", "shop"))

    with timed("Until a changed Secret applies"):
        release.set_secret("shop", key=SECOND_KEY)
        eventually(lambda: (status_of(FIRST_KEY), status_of(SECOND_KEY)) == (401, 200))

    del release.values["rules"]
    release.values["apiKeys"] = {name: key for name, key in release.values["apiKeys"].items() if name != "shop"}
    release.apply()
    eventually(lambda: status_of(SECOND_KEY) == 401 and "kubernetes/one.yml" not in rule_files())
    assert containers() == before


def test_first_span_of_a_pod_gets_its_attributes(release):
    # Kubernetes fills in the span's name. Equal requests would count once.
    pods, body = 10, otlp.as_json(otlp.spans(1, "shop", "$(NAME)")).decode()
    headers = "--header", "Content-Type: application/json", "--header", f"Authorization: Bearer {TENANT_KEY}"
    url = f"http://{release.client('otlp').host}:4318/v1/traces"
    container = {
        "name": "shop",
        "image": "busybox:local",
        "env": [{"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
        "command": ["sh", "-c", '"$@" && exec sleep inf', "sh", "wget", "-O-", *headers, "--post-data", body, url],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    pod = {"containers": [container], "securityContext": SECURITY, "terminationGracePeriodSeconds": 1}
    labels = {"app": "shop"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": pods, "selector": {"matchLabels": labels}, "template": template}
    release.create("Deployment", "shop", "apps/v1", spec=spec)

    core = release.client("core")
    core.await_total(CALLS, pods)
    core.await_total(f'{CALLS}{{k8s_namespace_name="{release.namespace}",k8s_workload_name="shop"}}', pods, seconds=1)
    assert len(core.query('llm_traces_span_metrics_instance_calls_total{instance=~"shop-.*"}')) == pods
