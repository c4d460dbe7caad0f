{{/* Templates that depend on a role take a list of the root context and "core" or "edge". */}}

{{- define "tributary.name" -}}
{{- $derived := contains "tributary" .Release.Name | ternary .Release.Name (printf "%s-tributary" .Release.Name) }}
{{- $name := .Values.fullnameOverride | default $derived }}
{{- if gt (len $name) 40 }}
{{- fail (printf "The name %s has more than 40 characters. Choose a shorter release name, or set fullnameOverride." $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "tributary.releaseLabels" -}}
app.kubernetes.io/name: tributary
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selectors and volume claims cannot change, so these labels have no version. */}}
{{- define "tributary.selector" -}}
{{ include "tributary.releaseLabels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The name, namespace and labels of an object. Takes the root context, the component, and the end of the name. */}}
{{- define "tributary.metadata" -}}
{{- $ := first . -}}
name: {{ include "tributary.name" $ }}-{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "tributary.selector" (list $ (index . 1)) | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ $.Chart.Name }}-{{ $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The enabled roles, as a JSON array. */}}
{{- define "tributary.roles" -}}
{{- if not (or .Values.core.enabled .Values.edge.enabled) }}
{{- fail "Both core.enabled and edge.enabled are false. Enable at least one of them." }}
{{- end }}
{{- list (.Values.core.enabled | ternary "core" "") (.Values.edge.enabled | ternary "edge" "") | compact | toJson }}
{{- end }}

{{/* The role whose pods receive the spans. */}}
{{- define "tributary.receiver" -}}
{{ .Values.edge.enabled | ternary "edge" "core" }}
{{- end }}

{{/* The DNS names of a Service, as a JSON array. Takes the root context and the end of the Service's name. */}}
{{- define "tributary.hosts" -}}
{{- $ := first . }}
{{- $short := printf "%s-%s" (include "tributary.name" $) (last .) }}
{{- $long := printf "%s.%s" $short $.Release.Namespace }}
{{- /* A node refuses names that end in .tributary. */}}
{{- $allowed := eq $.Release.Namespace "tributary" | ternary "" $long }}
{{- list (printf "%s.svc.%s" $long $.Values.clusterDomain) (printf "%s.svc" $long) $allowed $short | compact | toJson }}
{{- end }}

{{/* The type of a Service, and the fields that Kubernetes accepts only for some types. Takes the Service's values. */}}
{{- define "tributary.serviceType" -}}
type: {{ .type }}
{{- if and (ne .type "ClusterIP") .externalTrafficPolicy }}
externalTrafficPolicy: {{ .externalTrafficPolicy }}
{{- end }}
{{- if and (eq .type "LoadBalancer") .loadBalancerSourceRanges }}
loadBalancerSourceRanges: {{ toJson .loadBalancerSourceRanges }}
{{- end }}
{{- end }}

{{/* The configuration file of a role. It must not depend on the replicas, or scaling would restart all pods. */}}
{{- define "tributary.config" -}}
{{- $ := first . }}
{{- $role := last . }}
{{- $name := include "tributary.name" $ }}
{{- $receives := eq $role (include "tributary.receiver" $) }}
{{- $otlpHosts := include "tributary.hosts" (list $ "otlp") | fromJsonArray }}
{{- $listen := dict "address" "0.0.0.0" "tls" (dict "insecure" (not $.Values.tls.enabled)) "require_api_keys" ($.Values.requireApiKeys | ternary "always" "never") }}
{{- $kubernetes := dict "attributes" (and $receives $.Values.kubernetesAttributes) }}
{{- /* Clients reconnect this often, and so spread over the edges that were added. */}}
{{- $config := dict "listen" $listen "kubernetes" $kubernetes "receivers" (dict "max_connection_age" "5m") "edge" dict }}
{{- if and $.Values.tls.enabled $.Values.tls.secretName }}
  {{- $_ := set $listen "tls" (dict "cert_file" "/etc/tributary-tls/tls.crt" "key_file" "/etc/tributary-tls/tls.key") }}
{{- end }}
{{- if $.Values.core.enabled }}
  {{- $_ := merge $kubernetes (dict "name" $name "instance" $.Release.Name) }}
{{- end }}
{{- if and $receives $.Values.edge.region }}
  {{- $_ := set $config.edge "external_labels" (dict "region" $.Values.edge.region) }}
{{- end }}
{{- if eq $role "core" }}
  {{- $hosts := concat (include "tributary.hosts" (list $ "core") | fromJsonArray) $.Values.core.external.hosts }}
  {{- $_ := set $listen "hosts" (concat $hosts ($receives | ternary $otlpHosts list)) }}
  {{- $_ := set $kubernetes "edge_hosts" $otlpHosts }}
  {{- /* Release 0.1.0 does not know these fields. */}}
  {{- with ($.Values.edge.scope).tenants }}
    {{- $_ := set $kubernetes "edge_tenants" . }}
  {{- end }}
  {{- with ($.Values.edge.scope).labels }}
    {{- $_ := set $kubernetes "edge_labels" . }}
  {{- end }}
  {{- /* The cores find each other by these names when all of them have new IP addresses. */}}
  {{- $domain := include "tributary.hosts" (list $ "core-pods") | fromJsonArray | first }}
  {{- $cores := list }}
  {{- range until 3 }}
    {{- $cores = append $cores (printf "%s-core-%d.%s:7443" $name . $domain) }}
  {{- end }}
  {{- $_ := set $config "link" (dict "cores" $cores) }}
  {{- $_ := set $config "backup" (dict "url" $.Values.backup.url) }}
  {{- if or $.Values.backup.url $.Values.restore.url }}
    {{- /* Unlike the environment variable, the file follows the Secret while the pod runs. */}}
    {{- $_ := set $config.backup "encryption_key_file" "/etc/tributary-backup/TRIBUTARY_BACKUP_KEY" }}
  {{- end }}
  {{- if $.Values.edge.enabled }}
    {{- /* When all pods are deleted at once, the edges need this time to deliver their counts and see them backed up. */}}
    {{- $_ := set $config.edge "shutdown" (dict "delay" "20s") }}
  {{- end }}
{{- else }}
  {{- $_ := set $config.edge "shutdown" (dict "timeout" (printf "%ds" (int $.Values.edge.shutdownTimeoutSeconds))) }}
  {{- $_ := set $config "link" (dict "cores" $.Values.edge.join.linkAddresses) }}
{{- end }}
{{- mergeOverwrite $config (deepCopy $.Values.config) (deepCopy (get $.Values $role).config) | toYaml }}
{{- end }}

{{/* A file that the values have either as text or as YAML. */}}
{{- define "tributary.text" -}}
{{ kindIs "string" . | ternary . (toYaml .) | quote }}
{{- end }}
