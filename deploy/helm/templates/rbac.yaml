{{- $name := include "tributary.name" . }}
{{- range $role := include "tributary.roles" . | fromJsonArray }}
{{- $rules := dict "Role" list "ClusterRole" list }}
{{- if eq $role "core" }}
  {{- $_ := set $rules "Role" (include "tributary.coreRules" $ | fromYamlArray) }}
  {{- $_ := set $rules "ClusterRole" (include "tributary.coreClusterRules" $ | fromYamlArray) }}
{{- else if $.Values.core.enabled }}
  {{- $_ := set $rules "Role" (include "tributary.edgeRules" $ | fromYamlArray) }}
{{- end }}
{{- if (include "tributary.config" (list $ $role) | fromYaml).kubernetes.attributes }}
  {{- $_ := set $rules "ClusterRole" (concat $rules.ClusterRole (include "tributary.attributeRules" $ | fromYamlArray)) }}
{{- end }}
{{- $metadata := include "tributary.metadata" (list $ $role $role) | fromYaml }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $metadata | nindent 2 }}
  {{- with (get $.Values $role).serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- /* Releases of the same name in two namespaces must not share a ClusterRole. */}}
{{- $clusterMetadata := dict "name" (printf "%s:%s" $.Release.Namespace $metadata.name) "labels" $metadata.labels }}
{{- range $kind, $own := dict "Role" $metadata "ClusterRole" $clusterMetadata }}
{{- with get $rules $kind }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- toYaml $own | nindent 2 }}
rules: {{- toYaml . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- toYaml $own | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ quote $own.name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-{{ $role }}, namespace: {{ quote $.Release.Namespace }} }
{{- end }}
{{- end }}
{{- end }}
