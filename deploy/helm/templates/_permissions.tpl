{{/* The cores publish the CA in a ConfigMap, and update it after a rotation. RBAC cannot restrict `create` to one name. */}}
{{- define "tributary.coreRules" -}}
{{- $name := include "tributary.name" . }}
- { apiGroups: [""], resources: [configmaps], verbs: [create] }
- { apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: [{{ $name }}-ca, {{ $name }}-declarations] }
- { apiGroups: [""], resources: [configmaps], verbs: [update], resourceNames: [{{ $name }}-ca] }
{{- $secrets := list }}
{{- range .Values.apiKeys }}
{{- $secrets = append $secrets .secretName }}
{{- end }}
{{- with $secrets }}
- { apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: {{ uniq . | toJson }} }
{{- end }}
{{- end }}

{{/* A core checks the tokens of pods that join, and reads the zone of its node. */}}
{{- define "tributary.coreClusterRules" -}}
- { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
- { apiGroups: [""], resources: [nodes], verbs: [get] }
{{- end }}

{{- define "tributary.edgeRules" -}}
- { apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: [{{ include "tributary.name" . }}-ca] }
{{- end }}

{{- define "tributary.attributeRules" -}}
- { apiGroups: [""], resources: [pods], verbs: [list, watch] }
{{- end }}
