{{- /*
A cloud's load balancer needs about 30 s to notice a terminating pod. A longer edge.shutdown.delay would not help, because
kube-proxy sends nothing to a pod that is not ready. Both roles wait, so that the cores still outlast the edges.
*/}}
{{- $hasBalancer := has "LoadBalancer" (list .Values.edge.service.type .Values.core.service.type) }}
{{- $preStopSeconds := and $hasBalancer (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) | ternary 35 0 }}
{{- range $role := include "tributary.roles" . | fromJsonArray }}
{{- $values := get $.Values $role }}
{{- $isCore := eq $role "core" }}
{{- $selector := include "tributary.selector" (list $ $role) }}
{{- /* Pods of 0.1.0 mount a ConfigMap. It stays as it is until an upgrade finds that they are gone. */}}
{{- $fullName := printf "%s-%s" (include "tributary.name" $) $role }}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace $fullName }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace $fullName }}
{{- $isRolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- if or $isRolling (dig "spec" "template" "metadata" "annotations" "checksum/config" "" $set) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "tributary.metadata" (list $ $role $role) | nindent 2 }}
data: {{- toYaml .data | nindent 2 }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "tributary.metadata" (list $ $role $role) | nindent 2 }}
spec:
  {{- if and (not (kindIs "invalid" $values.replicas)) (or $isCore (not $values.autoscaling.enabled)) }}
  replicas: {{ $values.replicas }}
  {{- end }}
  serviceName: {{ include "tributary.name" $ }}-{{ $role }}-pods
  {{- /* After an outage, no core becomes ready until a quorum of them runs. */}}
  podManagementPolicy: Parallel
  {{- /* Without the field rollingUpdate, a pod that a rollout has not reached is created again with its own revision. */}}
  updateStrategy: { type: RollingUpdate, rollingUpdate: null }
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $selector) $values.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge (include "tributary.configAnnotation" (list $ $role) | fromYaml) $values.podAnnotations | toYaml | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: {{ $isCore | ternary $values.terminationGracePeriodSeconds (add $values.shutdownTimeoutSeconds 30) | add $preStopSeconds }}
      topologySpreadConstraints:
        {{- range $key, $action := dict "topology.kubernetes.io/zone" $values.zoneSpread "kubernetes.io/hostname" "ScheduleAnyway" }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $action }}
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
        {{- end }}
      {{- include "tributary.pod" (list $ $role list) | nindent 6 }}
          args:
            {{- include "tributary.arguments" (list $ $role) | nindent 12 }}
            {{- if $isCore }}
            - --advertise=$(POD_IP)
            {{- with $.Values.restore.url }}
            - {{ printf "--restore=%s" . | quote }}
            {{- with $.Values.restore.until }}
            - --until={{ . }}
            {{- end }}
            {{- if $.Values.restore.acceptLoss }}
            - --accept-loss
            {{- end }}
            {{- if $.Values.restore.takeOver }}
            - --take-over
            {{- end }}
            {{- else }}
            - --init
            {{- end }}
            {{- end }}
          ports:
            - { name: otlp-grpc, containerPort: 4317 }
            - { name: otlp-http, containerPort: 4318 }
            - { name: metrics, containerPort: 8888 }
            - { name: health, containerPort: 13133 }
            {{- if $isCore }}
            - { name: api, containerPort: 9090 }
            - { name: link, containerPort: 7443, protocol: UDP }
            - { name: admin, containerPort: 7444 }
            {{- end }}
          {{- with $preStopSeconds }}
          lifecycle:
            preStop: { sleep: { seconds: {{ . }} } }
          {{- end }}
          livenessProbe:
            httpGet: { path: /health/live, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: health }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $values.storage.size }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tributary.metadata" (list $ $role $role) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
