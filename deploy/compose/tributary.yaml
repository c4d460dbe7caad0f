# The configuration of all nodes in compose.yaml. docs/reference/configuration.md describes the fields.
listen:
  address: 0.0.0.0
  without_tls: true
  without_keys: true
store:
  shards: 16
