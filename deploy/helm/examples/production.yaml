# A cluster with a tenant, TLS, a backup and the optional objects. It needs the Secrets that it names.
tls: { enabled: true, secretName: tributary-tls }
backup: { url: "s3://metrics/prod?region=eu-west-1", secretName: tributary-backup }

tenants:
  shop:
    limits: { spans_per_second: 50000, label_sets: 1000000 }
apiKeys:
  shop-apps: { secretName: tributary-keys, key: shop-apps, tenants: [shop], scopes: [write] }
  shop-grafana: { secretName: tributary-keys, key: shop-grafana, tenants: [shop], scopes: [read] }
  admin: { secretName: tributary-keys, key: admin, operator: true }
  prometheus: { secretName: tributary-keys, key: prometheus, operator: true, readOnly: true }
rules:
  shop:
    rates.yml:
      groups:
        - name: rates
          rules:
            - record: service:calls:rate5m
              expr: sum by (service_name) (rate(llm_traces_span_metrics_calls_total[5m]))
slos:
  shop: { availability: 99.9, latency: 99, within: 400ms }

core:
  zoneSpread: DoNotSchedule
  external:
    enabled: true
    hosts: [core-0.example.com, core-1.example.com, core-2.example.com]
    loadBalancerSourceRanges: [203.0.113.0/24]   # the addresses of the edges elsewhere
    externalTrafficPolicy: Local
edge:
  region: eu-1
  autoscaling: { enabled: true }

ingress:
  enabled: true
  className: nginx
  # The pods speak only TLS. Other controllers have other annotations for that.
  annotations: { nginx.ingress.kubernetes.io/backend-protocol: HTTPS }
  host: tributary.example.com
  tlsSecretName: tributary-tls
networkPolicy:
  enabled: true
  externalEdgesFrom: [{ ipBlock: { cidr: 203.0.113.0/24 } }]
serviceMonitor:
  enabled: true
  apiKey: prometheus
  tlsConfig: { serverName: tributary.example.com }
dashboards:
  enabled: true
