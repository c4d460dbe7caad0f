{{- if not (kindIs "invalid" .Values.edge.drain) }}
{{- $edge := printf "edge-%d" (int .Values.edge.drain) }}
{{- $claim := dict "claimName" (printf "data-%s-%s" (include "tributary.name" .) $edge) }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "tributary.metadata" (list . "drain" (printf "drain-%s" $edge)) | nindent 2 }}
spec:
  {{- /* The claim cannot be deleted while the finished pod exists. */}}
  ttlSecondsAfterFinished: 300
  template:
    metadata:
      labels: {{- include "tributary.selector" (list . "drain") | nindent 8 }}
      annotations: {{- include "tributary.configAnnotation" (list . "edge") | nindent 8 }}
    spec:
      restartPolicy: OnFailure
      {{- include "tributary.pod" (list . "edge" (list (dict "name" "data" "persistentVolumeClaim" $claim))) | nindent 6 }}
          args:
            {{- include "tributary.arguments" (list . "edge") | nindent 12 }}
            - --drain
{{- end }}
