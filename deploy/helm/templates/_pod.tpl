{{/*
The specification of a role's pod, which the StatefulSets and the drain Job share. It ends inside of the container, so
that the caller can add the arguments, ports and probes. Takes the root context, the role, and further volumes.
*/}}
{{- define "tributary.pod" -}}
{{- $ := first . }}
{{- $role := index . 1 }}
{{- $values := get $.Values $role }}
{{- $name := include "tributary.name" $ }}
{{- $hasBackup := and (eq $role "core") (or $.Values.backup.url $.Values.restore.url) }}
{{- $ownCertificate := and $.Values.tls.enabled $.Values.tls.secretName -}}
serviceAccountName: {{ $name }}-{{ $role }}
automountServiceAccountToken: {{ or $.Values.core.enabled $.Values.kubernetesAttributes }}
{{- with $values.affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{ include "tributary.podBasics" (list $ $role) }}
  - name: token
    {{- if $.Values.core.enabled }}
    projected:
      sources:
        - serviceAccountToken: { audience: tributary, path: token, expirationSeconds: 3600 }
    {{- else }}
    secret:
      secretName: {{ required "Without cores, edge.join.secretName must name the Secret with the join token." $.Values.edge.join.secretName | quote }}
    {{- end }}
  {{- if $ownCertificate }}
  - name: tls
    secret: { secretName: {{ quote $.Values.tls.secretName }} }
  {{- end }}
  {{- if $hasBackup }}
  - name: backup-secret
    secret: { secretName: {{ quote $.Values.backup.secretName }} }
  {{- end }}
  {{- with concat $values.volumes (last .) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
containers:
  - name: tributary
    {{- include "tributary.containerBasics" $ | nindent 4 }}
    resources: {{- toYaml $values.resources | nindent 6 }}
    env:
      - name: POD_IP
        valueFrom: { fieldRef: { fieldPath: status.podIP } }
      {{- with $values.env }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- if $hasBackup }}
    envFrom:
      - secretRef:
          name: {{ required "A backup needs backup.secretName, a Secret with the entry TRIBUTARY_BACKUP_KEY." $.Values.backup.secretName | quote }}
    {{- end }}
    volumeMounts:
      - { name: data, mountPath: /var/lib/tributary }
      - { name: config, mountPath: /etc/tributary, readOnly: true }
      - { name: token, mountPath: /etc/tributary-token, readOnly: true }
      {{- if $ownCertificate }}
      - { name: tls, mountPath: /etc/tributary-tls, readOnly: true }
      {{- end }}
      {{- if $hasBackup }}
      - { name: backup-secret, mountPath: /etc/tributary-backup, readOnly: true }
      {{- end }}
      {{- with $values.volumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end }}

{{/* Where and as whom the pods of a role run. It ends inside of the list of volumes. */}}
{{- define "tributary.podBasics" -}}
{{- $ := first . }}
{{- $values := get $.Values (last .) -}}
enableServiceLinks: false
securityContext: {{- toYaml $.Values.podSecurityContext | nindent 2 }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $field := list "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $values $field }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
volumes:
  - name: config
    downwardAPI:
      items:
        - { path: config.yaml, fieldRef: { fieldPath: "metadata.annotations['tributary/config']" } }
{{- end }}

{{- define "tributary.containerBasics" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* A pod has its configuration in an annotation, so that no later revision can change it, as it could a ConfigMap. */}}
{{- define "tributary.configAnnotation" -}}
tributary/config: | {{- include "tributary.config" . | nindent 2 }}
{{- end }}

{{/* The arguments that every pod of a role has. */}}
{{- define "tributary.arguments" -}}
{{- $ := first . -}}
- {{ last . }}
- --config=/etc/tributary/config.yaml
- --token-file=/etc/tributary-token/token
{{- if $.Values.core.enabled }}
- --join={{ include "tributary.hosts" (list $ "core") | fromJsonArray | first }}:7444
{{- else }}
- --join={{ join "," $.Values.edge.join.addresses | required "Without cores, edge.join.addresses must have the admin address of a core elsewhere." }}
{{- end }}
{{- end }}
