{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "tributary.metadata" (list . "network" "network") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "tributary.releaseLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7443, protocol: UDP }, { port: 7444 }]
      from:
        - podSelector:
            matchLabels: {{- include "tributary.releaseLabels" . | nindent 14 }}
    {{- $rules := list (list $policy.otlpFrom "[{ port: 4317 }, { port: 4318 }]") (list $policy.queriesFrom "[{ port: 9090 }]") (list $policy.metricsFrom "[{ port: 8888 }]") }}
    {{- if .Values.core.external.enabled }}
    {{- if not $policy.externalEdgesFrom }}
    {{- fail "With core.external.enabled, networkPolicy.externalEdgesFrom must name the edges, such as [{ ipBlock: { cidr: 203.0.113.0/24 } }]." }}
    {{- end }}
    {{- $rules = append $rules (list $policy.externalEdgesFrom "[{ port: 7443, protocol: UDP }, { port: 7444 }]") }}
    {{- end }}
    {{- range $rules }}
    - ports: {{ last . }}
      {{- with first . }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
