apiVersion: 1
providers:
  - name: Tributary
    folder: Tributary
    type: file
    options:
      path: /etc/grafana/dashboards
