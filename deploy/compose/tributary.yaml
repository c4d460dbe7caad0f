# The configuration of all nodes in compose.yaml. docs/reference/configuration.md describes the fields.
listen:
  address: 0.0.0.0
  tls: { insecure: true }
  require_api_keys: never
  # Besides localhost and IP addresses. A web page could reach the ports under any other name.
  allowed_hosts: [cores, core-1, core-2, core-3, edge, edge-eu, edge-us]
store:
  shards: 16
