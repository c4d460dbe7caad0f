{{- if .Values.core.enabled }}
{{- /* The cores read this through the Kubernetes API, so a change needs no restart. */}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "tributary.metadata" (list . "core" "declarations") | nindent 2 }}
data:
  declarations.yaml: |
    tenants: {{- toYaml .Values.tenants | nindent 6 }}
    api_keys: {{- toYaml .Values.apiKeys | nindent 6 }}
    rules: {{- if not .Values.rules }} {} {{- end }}
      {{- range $tenant, $files := .Values.rules }}
      {{ quote $tenant }}: {{- if not $files }} {} {{- end }}
        {{- range $name, $file := $files }}
        {{ quote $name }}: {{ include "tributary.text" $file }}
        {{- end }}
      {{- end }}
    slos: {{- if not .Values.slos }} {} {{- end }}
      {{- range $tenant, $file := .Values.slos }}
      {{ quote $tenant }}: {{ include "tributary.text" $file }}
      {{- end }}
{{- end }}
