{{- /* `helm template` renders an installation, and so leaves this out. Values that are reused from 0.1.0 lack the switch. */}}
{{- if and .Release.IsUpgrade (ne (toString .Values.checkConfig) "false") }}
{{- range $role := include "tributary.roles" . | fromJsonArray }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tributary.metadata" (list $ "check" (printf "check-%s-config" $role)) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "tributary.selector" (list $ "check") | nindent 8 }}
        {{- /* A Job with a sidecar would never end. */}}
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
        {{- include "tributary.configAnnotation" (list $ $role) | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- with ((get $.Values $role).affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      {{- include "tributary.podBasics" (list $ $role) | nindent 6 }}
      containers:
        - name: check
          {{- include "tributary.containerBasics" $ | nindent 10 }}
          args: [check, /etc/tributary/config.yaml]
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 128Mi }
          volumeMounts:
            - { name: config, mountPath: /etc/tributary, readOnly: true }
{{- end }}
{{- end }}
