# One small pod that receives spans, stores them and answers queries. Its data has no replica.
core:
  replicas: 1
  resources:
    requests: { cpu: 100m, memory: 1Gi }
    limits: { memory: 1Gi }
  storage: { size: 10Gi }
  config:
    store: { shards: 8 }
edge:
  enabled: false
