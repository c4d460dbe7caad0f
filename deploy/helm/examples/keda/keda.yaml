# Objects for KEDA, not values. They run one edge for every 100,000 spans per second, and need `edge.replicas: null`.
# The Secret has an API key with the scope `read` for the tenant `system`, which holds the edges' own metrics.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata: { name: tributary }
spec:
  secretTargetRef:
    - { parameter: bearerToken, name: tributary-keys, key: keda }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: { name: tributary-edge }
spec:
  scaleTargetRef: { kind: StatefulSet, name: tributary-edge }
  minReplicaCount: 2
  maxReplicaCount: 10
  triggers:
    - type: prometheus
      authenticationRef: { name: tributary }
      metadata:
        serverAddress: http://tributary-core.tributary.svc:9090
        authModes: bearer
        query: sum(rate(tributary_edge_spans_accepted_total[2m]))
        threshold: "100000"
