# The configuration of all nodes in compose.yaml. docs/reference/configuration.md describes the fields.
listen:
  address: 0.0.0.0
  tls: { insecure: true }
  require_api_keys: never
store:
  shards: 16
