{{- if .Values.ingress.enabled }}
{{- $ingress := .Values.ingress }}
{{- $hosts := list $ingress.host $ingress.otlpHost | compact }}
{{- if not $hosts }}
{{- fail "An Ingress needs ingress.host or ingress.otlpHost." }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "tributary.metadata" (list . "ingress" "ingress") | nindent 2 }}
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecretName }}
  tls:
    - { secretName: {{ quote . }}, hosts: {{ toJson $hosts }} }
  {{- end }}
  rules:
    {{- range list (list $ingress.host "/" "core" "api") (list $ingress.otlpHost "/" "otlp" "otlp-http") }}
    {{- if first . }}
    - host: {{ first . | quote }}
      http:
        paths:
          - path: {{ index . 1 }}
            pathType: Prefix
            backend:
              service: { name: {{ include "tributary.name" $ }}-{{ index . 2 }}, port: { name: {{ last . }} } }
    {{- end }}
    {{- end }}
{{- end }}
