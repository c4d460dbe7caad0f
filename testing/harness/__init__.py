"""Starts nodes and clusters, sends them data, and queries them. It knows only the binary's public interfaces.

server         `Server`: one process of the binary, and `ctl` for it
cluster        `Cluster`: cores and edges that a test adds, stops and starts one by one
local_cluster  the cluster of `deploy/cluster`, as `make cluster` starts it
client         `Client`: HTTP requests and PromQL queries to a node or to a Prometheus
answers        query results with native histograms and exemplars, and their comparison
otlp           spans as OTLP/JSON and protobuf, sent over HTTP or gRPC
remote_write   samples as remote write requests
attacks        small requests that are expensive for a node
oracle         the span metrics that given spans must produce
grafana        the shipped dashboards, and their variables
prometheus     a real Prometheus
peers          the Collector, the SDKs, VictoriaMetrics and Prometheus 3
traffic        millions of spans, with random counts
faults         network partitions, bad links, lost responses, paused and throttled processes, and full disks
impairments    a wrong clock and a slow disk for a node that is running
clock          another time of day for the processes of a test
buckets        a folder, MinIO, Azurite and fake-gcs-server as the bucket of a backup
alerts         rule groups, a real Alertmanager, and a stand-in for one
certificates   a user's own CA, and its client certificates
issuer         a stand-in for an OpenID provider
ports          the standard ports, and port offsets that no other test uses
processes      other programs, in the foreground and in the background
tools          installs other projects' programs into the cache folder
waiting        `eventually`
"""

import json
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def write_file(directory, name, content):
    """Writes a text as it is, and anything else as JSON, which is also YAML. Returns the file's path."""
    path = Path(directory, name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content, indent=1, default=str))
    return path
