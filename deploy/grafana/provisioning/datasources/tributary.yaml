# The data sources for a cluster without TLS and API keys, in which the header X-Scope-OrgID chooses the tenant.
# ../../README.md has those for a cluster with TLS and API keys.
apiVersion: 1
datasources:
  - name: Tributary
    uid: tributary
    type: prometheus
    access: proxy
    url: ${TRIBUTARY_URL}
    isDefault: true
    jsonData:
      prometheusType: Prometheus
      # Grafana uses the endpoints for label names and values only if it is given a version that has them.
      prometheusVersion: 2.50.0
      timeInterval: 10s
      httpHeaderName1: X-Scope-OrgID
    secureJsonData:
      httpHeaderValue1: default
  - name: Tributary system
    uid: tributary-system
    type: prometheus
    access: proxy
    url: ${TRIBUTARY_URL}
    jsonData:
      prometheusType: Prometheus
      prometheusVersion: 2.50.0
      timeInterval: 10s
      httpHeaderName1: X-Scope-OrgID
    secureJsonData:
      httpHeaderValue1: system
