{{- if .Values.dashboards.enabled }}
{{- $metadata := include "tributary.metadata" (list . "dashboards" "dashboards") | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata: {{- merge $metadata (pick .Values.dashboards "labels" "annotations") | toYaml | nindent 2 }}
data:
  {{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
  tributary-{{ base $path }}: {{ $.Files.Get $path | quote }}
  {{- end }}
{{- end }}
