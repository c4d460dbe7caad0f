# Objects, not values: a Prometheus agent that scrapes annotated pods for the release `tributary` in the namespace `tributary`.
# The values in ../prometheus-agent.yaml declare its API key.
apiVersion: v1
kind: ConfigMap
metadata: { name: prometheus-agent, namespace: tributary }
data:
  prometheus.yml: |
    global:
      scrape_interval: 15s
    scrape_configs:
      - job_name: pods
        kubernetes_sd_configs: [{ role: pod }]
        relabel_configs:
          - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape, __meta_kubernetes_pod_phase]
            regex: true;Running
            action: keep
          - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
            regex: (.+);(.+)
            replacement: $1:$2
            target_label: __address__
          - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path]
            regex: (.+)
            target_label: __metrics_path__
          - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
          - { source_labels: [__meta_kubernetes_pod_name], target_label: pod }
    remote_write:
      - url: http://tributary-otlp:4318/api/v1/write
        authorization: { credentials_file: /etc/tributary-key/key }
        queue_config: { retry_on_http_429: true }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: prometheus-agent, namespace: tributary }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: tributary-prometheus-agent }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: tributary-prometheus-agent }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tributary-prometheus-agent }
subjects:
  - { kind: ServiceAccount, name: prometheus-agent, namespace: tributary }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: prometheus-agent, namespace: tributary }
spec:
  # Two agents at once would write the same series.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: prometheus-agent }
  template:
    metadata:
      labels: { app.kubernetes.io/name: prometheus-agent }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9090" }
    spec:
      serviceAccountName: prometheus-agent
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: prometheus
          image: prom/prometheus:v3.12.0
          args: [--agent, --config.file=/etc/prometheus/prometheus.yml, --storage.agent.path=/prometheus]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          readinessProbe:
            httpGet: { path: /-/ready, port: 9090 }
          volumeMounts:
            - { name: config, mountPath: /etc/prometheus, readOnly: true }
            - { name: key, mountPath: /etc/tributary-key, readOnly: true }
            - { name: data, mountPath: /prometheus }
      volumes:
        - { name: config, configMap: { name: prometheus-agent } }
        - { name: key, secret: { secretName: prometheus-agent } }
        - { name: data, emptyDir: {} }
