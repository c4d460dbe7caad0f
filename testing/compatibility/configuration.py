"""Files that together use every setting. The recorder adds the output of `--print-config`, with all defaults."""

import copy
import re

from testing.harness import write_file
from testing.harness.server import tributary

URL = "https://example.com"
TLS = {"ca_file": "ca.pem", "cert_file": "client.pem", "key_file": "client.key"}
HTTP = {
    "headers": {"X-Token": "${env:TOKEN}"},
    "basic_auth": {"username": "tributary", "password": "${file:password}"},
    "tls": TLS,
    "proxy_url": "http://localhost:3128",
    "timeout": "1m30s",
}
SIGNED = {"sigv4": {"region": "eu-west-1", "service": "aps"}}
KAFKA = {
    "brokers": ["localhost:9092"],
    "topics": {"traces": "spans"},
    "tls": TLS,
    "sasl": {"mechanism": "SCRAM-SHA-512", "username": "tributary", "password": "${env:PASSWORD}"},
    "properties": {"session.timeout.ms": "120000"},
}
SOURCE = {
    "kafka": KAFKA,
    "signals": ["traces"],
    "tenant": "shop",
    "group_id": "edges",
    "encoding": "otlp_json",
    "initial_offset": "latest",
}
DESTINATION = {
    "endpoint": URL,
    "protocol": "http",
    "signals": ["traces", "logs", "metrics"],
    "tenants": ["shop"],
    "sampled": True,
    "compression": "gzip",
    "max_request_size": "1MiB",
    "concurrency": 4,
    "keep": [{"attributes": {"tier": "gold"}}],
    "drop": [{"name": "GET /ready"}, {"body": "ping"}, {"severity_below": "info"}],
    "attributes": {"remove": ["http.*"], "hash": ["user.id"], "rename": {"env": "stage"}, "add": {"site": "7"}},
    "mask": [{"pattern": "[0-9]{16}", "replacement": "card", "except": ["k8s.*"]}, {"pattern": ".+", "keys": ["pin"]}],
    "truncate": {"*": "2KiB"},
}
TARGET = {
    "url": URL,
    "match": ["up"],
    "tenant": "shop",
    "version": "2.0",
    "delay": "30s",
    "max_wait": "10m",
    "resend": "1m",
}
NODE = {
    "memory": "50%",
    "web_ui": {"external_url": URL},
    "oidc": {
        "issuer": URL,
        "client_id": "tributary",
        "groups": {"team": {"tenants": ["shop"], "scopes": ["read", "write"]}, "platform": {"operator": "read_only"}},
    },
    "destinations": {
        "vendor": DESTINATION | HTTP,
        "signed": {"endpoint": URL, "protocol": "http"} | SIGNED,
    },
    "remote_write": {"vendor": TARGET | HTTP, "signed": TARGET | SIGNED},
    "rules": {"alertmanagers": [{"url": URL, "tenants": ["shop"]} | HTTP, {"url": f"{URL}/signed"} | SIGNED]},
    "local_copy": {"retention": "3d", "alertmanagers": [{"url": URL}], "webhooks": [{"url": URL}]},
}
WITH_KAFKA = {"sources": {"bus": SOURCE}, "destinations": {"archive": {"kafka": {"brokers": ["localhost:9094"]}}}}

FILTER = {"service": "gateway", "span_name": "GET .*", "attributes": {"tier": "gold"}}
TENANT = {
    "name": "configured",
    "revision": None,
    "retention": {"raw": "30d", "minutes": "9w", "hours": "2y", "exemplars": "7d", "samples": "90d"},
    "limits": {
        "spans_per_second": 50000,
        "samples_per_second": 20000,
        "label_sets": 100000,
        "concurrent_queries": 4,
        "active_series": 900000,
        "label_values": 3000,
        "label_name_length": 100,
        "label_value_length": 500,
        "labels_per_series": 20,
        "labels_per_info_series": 40,
        "rules": 100,
        "rule_bytes": 65536,
    },
    "metrics": {
        "names": {"namespaces": ["requests"], "bare": True, "span_name_label": "operation", "listed": ["otel"]},
        "job": True,
        "cutover": "2021-01-01T00:00:00Z",
        "dimensions": ["http.route", {"name": "tier", "default": "free"}, {"glob": "http.request.*"}],
        "exclude_dimensions": ["span.kind"],
        "histogram": {"bounds": ["500us", "50ms", "5s"]},
        "name_by_conventions": True,
        "replace": [{"pattern": r"\?.*", "with": ""}],
        "rename": [{"from": r"order \d+", "to": "order"}],
        "drop": [FILTER, {"span_kind": "SPAN_KIND_INTERNAL"}],
        "templates": "propose",
        "sampling": {"attribute": "sample_rate", "services": {"cart": 0.1}, "min_probability": 0.01},
        "instances": False,
        "dependencies": False,
        "llm_tokens": False,
        "prices": [
            {"model": "large", "from": "2021-01-01", "input": 3, "cache_read": 1, "cache_write": 4, "output": 9}
        ],
        "sums": [{"name": "bytes", "attribute": "size", "labels": ["tier"], "keep": FILTER, "drop": [FILTER]}],
    },
    "tail_sampling": {
        "policies": [{"errors": True, "slower_than": "500ms", "keep": "50%"} | FILTER, {"spans_per_second": 100}],
        "wait": "2m",
        "exemplars": False,
    },
    "otlp_metrics": {"promote_resource_attributes": ["tier"], "drop_metrics": ["jvm_.*"], "drop_labels": ["user"]},
    "ha_pairs": {"cluster_label": "prometheus", "replica_label": "prometheus_replica"},
}

RULES = {
    "groups": [
        {
            "name": "constants",
            "interval": "10s",
            "query_offset": "1s",
            "limit": 10,
            "on_edges": True,
            "labels": {"team": "shop"},
            "rules": [
                {"record": "recorded", "expr": "vector(42)", "labels": {"kind": "constant"}},
                {"alert": "Firing", "expr": "vector(1)", "keep_firing_for": "1h"},
                {"alert": "Pending", "expr": "vector(2)", "for": "1d", "annotations": {"summary": "{{ $value }}"}},
            ],
        }
    ]
}

RESOURCE = {
    "apiVersion": "monitoring.coreos.com/v1",
    "kind": "PrometheusRule",
    "metadata": {"name": "shop"},
    "spec": {"groups": [{"name": "resource", "rules": [{"record": "from_resource", "expr": "vector(3)"}]}]},
    "status": {},
}
# These sections of a Kubernetes resource may have any fields.
IGNORED_SECTIONS = "metadata", "status"

SLOS = {
    "availability": 99.5,
    "latency": 95,
    "within": "1s",
    "silent_for": "10m",
    "notify": True,
    "notify_incidents": True,
    "services": {"checkout": {"availability": 99.99, "latency": "off"}},
}

FILES = {
    "node.yaml": NODE,
    "kafka.yaml": WITH_KAFKA,
    "tenant.yaml": TENANT,
    "rules.yaml": RULES,
    "resources.yaml": {"kind": "List", "items": [RESOURCE]},
    "slos.yaml": SLOS,
}


def write(folder):
    write_file(folder, "defaults.yaml", tributary("dev", "--print-config").stdout)
    for name, content in FILES.items():
        write_file(folder, name, content)


def load(core, file):
    """A build without Kafka refuses its settings, but only after it has found them valid."""
    done = _read(core, file, fails=None)
    assert done.returncode == 0 or "this build cannot use Kafka" in done.stderr, f"{file}: {done.stderr}"


def _read(core, file, **options):
    """Gives a file to the command that reads it, with the options of `processes.run`."""
    if file.stem in ("node", "kafka", "defaults"):
        return tributary("check", file, **options)
    # A rule file is known by its path, which must be the same on every machine.
    write_file(core.directory, file.name, file.read_text())
    if file.stem == "tenant":
        return core.run_ctl("tenant", "apply", file.name, "--force", **options)
    return core.run_ctl(
        "slo" if file.stem == "slos" else "rule", "apply", file.name, "--tenant", TENANT["name"], **options
    )


def unused_settings(core, folder):
    """Puts an unknown field into each section of each file, to which the binary responds with the known fields."""
    defaults = set(re.findall(r"^ *(\w+):", (folder / "defaults.yaml").read_text(), re.M))
    unused = {}
    for name, content in copy.deepcopy(FILES).items():
        for section in list(_sections(content)):
            section["unknown"] = [[]]
            error = _read(core, write_file(core.directory, name, content), fails=True).stderr
            del section["unknown"]
            error = error.replace("`", "")
            listed = re.search(r"(?:such field; .* has|fields here are|expected one of) (\w+(?:, \w+)*)", error)
            assert listed or section is not content, f"the known fields are not listed as expected: {error}"
            known = frozenset(listed[1].split(", ") if listed else ())
            if not known <= defaults:
                unused[known] = unused.get(known, known) - set(section)
    return set().union(*unused.values())


def _sections(value):
    if isinstance(value, dict):
        yield value
        value = [part for name, part in value.items() if name not in IGNORED_SECTIONS]
    if isinstance(value, list):
        for element in value:
            yield from _sections(element)
