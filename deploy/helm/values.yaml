# docs/guides/kubernetes.md explains these values, and the folder `examples` has files for common cases.

image:
  repository: tributary
  # If empty, the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Such as [{ name: my-registry }].
  pullSecrets: []

# The prefix of all object names, with at most 40 characters. If empty, it is derived from the release name.
fullnameOverride: ""
clusterDomain: cluster.local

# Fields of the configuration file for all pods (docs/reference/configuration.md). They override those that the chart
# sets. A change restarts the pods one after the other.
config: {}
# Whether `helm upgrade` first runs `tributary check` on the new configuration in a Job, and fails if that refuses it.
checkConfig: true

# Whether clients need an API key. Without API keys, everyone who reaches the ports has an operator's permissions.
requireApiKeys: true

# TLS on the ports for clients. Connections between nodes always use TLS.
tls:
  enabled: false
  # A Secret with tls.crt and tls.key, as cert-manager writes it. If empty, the cluster's own CA issues the certificates.
  secretName: ""

# Whether spans get the namespace, workload, pod and node of their sender. This needs the permission to watch all pods.
kubernetesAttributes: true

# A change of the next four values applies without a restart.
#
# The fields of a tenant file by the tenant's name, such as { shop: { limits: { spans_per_second: 50000 } } }.
tenants: {}
# API keys from Secrets in this namespace, such as
#   shop-apps: { secretName: shop-keys, key: apps, tenants: [shop], scopes: [write] }
#   admin: { secretName: operator-keys, key: admin, operator: true, readOnly: false }
apiKeys: {}
# Prometheus rule files by tenant and file name, as text or as YAML, such as { shop: { alerts: { groups: [] } } }.
rules: {}
# The file of `tributary ctl slo apply` by tenant, as text or as YAML, such as { shop: { availability: 99.9 } }.
slos: {}

backup:
  # Such as s3://metrics/prod?region=eu-west-1. If empty, there is no backup.
  url: ""
  # A Secret whose entries become environment variables of the cores: TRIBUTARY_BACKUP_KEY, and the bucket's credentials.
  # The cores read the key from a mounted file, so a new key applies without a restart.
  secretName: ""

# Restores a backup instead of bootstrapping an empty cluster. It has no effect on a cluster that exists.
restore:
  url: ""
  # Such as 2026-03-01T12:00:00Z. If empty, the end of the backup. Each time applies only once.
  until: ""
  # Restore although the backup has a gap, or although old cores still upload to it. Remove both afterwards.
  acceptLoss: false
  takeOver: false

core:
  # Without cores, the edges forward to those that `edge.join` names.
  enabled: true
  # Before you lower this, drain the cores with the highest numbers.
  replicas: 3
  # Tributary takes 90 % of the memory limit, and derives all its budgets from that.
  resources:
    requests: { cpu: 500m, memory: 4Gi }
    limits: { memory: 4Gi }
  # Kubernetes cannot change these two after the installation. If `className` is empty, the default class is used.
  storage: { size: 100Gi, className: "" }
  # The Service for the web UI and queries.
  service: { type: ClusterIP, annotations: {}, externalTrafficPolicy: Cluster, loadBalancerSourceRanges: [] }
  # One Service for each core, by which edges outside of Kubernetes reach it on UDP port 7443 and TCP port 7444.
  external:
    enabled: false
    type: LoadBalancer
    annotations: {}
    # Only Local keeps the addresses of the edges, which `networkPolicy.externalEdgesFrom` needs.
    externalTrafficPolicy: Cluster
    # The address ranges of those edges, such as [203.0.113.0/24]. The type LoadBalancer requires them.
    loadBalancerSourceRanges: []
    # The host names and IP addresses that those edges use, for the cores' certificates.
    hosts: []
    # A further TCP port that leads to port 7444, such as 443 for sites that may reach no other port. 0 is none.
    extraAdminPort: 0
    # With the type NodePort, each core has two ports: 30740 (UDP) and 30741 (TCP) for core 0, 30742 and 30743 for core 1, …
    firstNodePort: 30740
  # Like `config` above, but only for the cores. examples/single-sign-on.yaml sets the section `oidc` here.
  config: {}
  # DoNotSchedule enforces an even spread over the zones. It needs the label topology.kubernetes.io/zone on the nodes.
  zoneSpread: ScheduleAnyway
  terminationGracePeriodSeconds: 60
  # Such as the annotation for a cloud identity that may write to the bucket.
  serviceAccountAnnotations: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  env: []
  volumes: []
  volumeMounts: []

edge:
  # Without edges, the cores receive the spans.
  enabled: true
  # Set this to null if an autoscaler of your own, such as KEDA, decides.
  replicas: 2
  # The value of the label `region` on all metrics of these edges.
  region: ""
  # The tenants and the external labels with which these edges join the chart's cores. Without tenants, they have all.
  # `tributary ctl edge scope` changes that for the edges that have joined. With `join`, the token has the scope.
  scope:
    tenants: []
    labels: {}
  resources:
    requests: { cpu: 250m, memory: 1Gi }
    limits: { memory: 1Gi }
  # By default the outbox, the journal, and the queues for forwarding and tail sampling hold up to 21 GiB together.
  storage: { size: 30Gi, className: "" }
  # The Service for OTLP.
  service:
    type: ClusterIP
    annotations: {}
    # For the types LoadBalancer and NodePort. With Cluster, each node would choose its own edge for the same client.
    externalTrafficPolicy: Local
    # For the type LoadBalancer: the address ranges of the clients. An empty list allows everyone.
    loadBalancerSourceRanges: []
  # Keeps each client address on one edge, because only the edge that has counted a request recognises its retry.
  sessionAffinity: true
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # In percent of the requested CPU.
    targetCPUUtilization: 80
    behavior: {}
  # How long a stopping edge tries to deliver its counts. The pod's grace period is 30 seconds longer.
  shutdownTimeoutSeconds: 300
  # The cores elsewhere, if `core.enabled` is false.
  join:
    # Their admin ports, such as [core-1.example.com:7444].
    addresses: []
    # Their UDP ports, if these edges cannot reach the addresses that the cores advertise.
    linkAddresses: []
    # A Secret whose entry `token` is a token from `tributary ctl edge token`.
    secretName: ""
  # Only for `helm template`: the number of a removed edge, for the Job that delivers what is left on its volume.
  drain: null
  # The remaining values are the same as for the cores.
  config: {}
  zoneSpread: ScheduleAnyway
  serviceAccountAnnotations: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  env: []
  volumes: []
  volumeMounts: []

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

ingress:
  enabled: false
  className: ""
  # With `tls.enabled`, tell the controller here that the pods speak HTTPS, as examples/production.yaml does.
  annotations: {}
  # The host for the web UI and queries, and the one for OTLP/HTTP. Either may be empty.
  host: ""
  otlpHost: ""
  # A Secret with the certificate for these hosts.
  tlsSecretName: ""

# Restricts incoming connections. Each list has NetworkPolicy peers, and an empty list allows everyone.
networkPolicy:
  enabled: false
  otlpFrom: []
  queriesFrom: []
  metricsFrom: []
  # The edges outside of Kubernetes. With `core.external.enabled`, this list must not be empty.
  externalEdgesFrom: []

# Lets the Prometheus Operator scrape the pods' own metrics.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
  # The name of a read-only operator key in `apiKeys`.
  apiKey: ""
  # With TLS: how Prometheus verifies the certificates, in the format of the ServiceMonitor.
  tlsConfig: {}

# A ConfigMap with the dashboards, for the sidecar of Grafana's chart.
dashboards:
  enabled: false
  labels: { grafana_dashboard: "1" }
  annotations: {}
