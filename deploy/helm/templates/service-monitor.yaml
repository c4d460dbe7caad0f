{{- if .Values.serviceMonitor.enabled }}
{{- $monitor := .Values.serviceMonitor }}
{{- $metadata := include "tributary.metadata" (list . "metrics" "metrics") | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- merge $metadata (dict "labels" $monitor.labels) | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "tributary.selector" (list . "pods") | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ $monitor.interval }}
      {{- if .Values.requireApiKeys }}
      {{- $key := get .Values.apiKeys $monitor.apiKey | required "serviceMonitor.apiKey must name a read-only operator key in apiKeys." }}
      authorization:
        credentials: { name: {{ quote $key.secretName }}, key: {{ quote $key.key }} }
      {{- end }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        {{- with $monitor.tlsConfig }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- fail "With TLS, serviceMonitor.tlsConfig must say how Prometheus verifies the certificates." }}
        {{- end }}
      {{- end }}
{{- end }}
