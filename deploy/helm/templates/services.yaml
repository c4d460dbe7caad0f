{{- $scheme := .Values.tls.enabled | ternary "https" "http" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tributary.metadata" (list . "otlp" "otlp") | nindent 2 }}
  {{- with .Values.edge.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "tributary.serviceType" .Values.edge.service | nindent 2 }}
  selector: {{- include "tributary.selector" (list . (include "tributary.receiver" .)) | nindent 4 }}
  {{- if .Values.edge.sessionAffinity }}
  {{- /* The affinity expires before a connection reaches its maximum age, so that the client can then move. */}}
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: { timeoutSeconds: 240 }
  {{- end }}
  ports:
    - { name: otlp-grpc, port: 4317, appProtocol: {{ .Values.tls.enabled | ternary "https" "kubernetes.io/h2c" }} }
    - { name: otlp-http, port: 4318, appProtocol: {{ $scheme }} }
{{- range $role := include "tributary.roles" . | fromJsonArray }}
---
apiVersion: v1
kind: Service
metadata: {{- include "tributary.metadata" (list $ "pods" (printf "%s-pods" $role)) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tributary.selector" (list $ $role) | nindent 4 }}
  ports:
    - { name: metrics, port: 8888 }
{{- end }}
{{- if .Values.core.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tributary.metadata" (list . "core" "core") | nindent 2 }}
  {{- with .Values.core.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "tributary.serviceType" .Values.core.service | nindent 2 }}
  selector: {{- include "tributary.selector" (list . "core") | nindent 4 }}
  ports:
    - { name: api, port: 9090, appProtocol: {{ $scheme }} }
    - { name: admin, port: 7444 }
{{- $external := .Values.core.external }}
{{- if and $external.enabled (eq $external.type "LoadBalancer") (not $external.loadBalancerSourceRanges) }}
{{- fail "core.external.loadBalancerSourceRanges must have the address ranges of the edges. For everyone, give [0.0.0.0/0]." }}
{{- end }}
{{- range $number := until ($external.enabled | ternary (int .Values.core.replicas) 0) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tributary.metadata" (list $ "external" (printf "core-%d-external" $number)) | nindent 2 }}
  {{- with $external.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "tributary.serviceType" $external | nindent 2 }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "tributary.name" $ }}-core-{{ $number }}
  ports:
    {{- range $index, $_ := list (dict "name" "link" "port" 7443 "protocol" "UDP") (dict "name" "admin" "port" 7444 "protocol" "TCP") }}
    - {{ toYaml . | nindent 6 | trim }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort (mul 2 $number) $index }}
      {{- end }}
    {{- end }}
    {{- with $external.extraAdminPort }}
    - { name: admin-extra, port: {{ int . }}, targetPort: 7444 }
    {{- end }}
{{- end }}
{{- end }}
