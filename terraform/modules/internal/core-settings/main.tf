# What the cores read from their bucket, and the outputs that are the same in both clouds.

locals {
  first     = "core-1"
  join      = [for machine in var.machines : "${machine.address}:7444"]
  query_url = "https://${try(var.dns_names[0], var.balancer)}:9090"
  nodes = { for name, machine in var.machines : name => {
    location = machine.zone
    hosts    = concat([machine.address, var.balancer], var.dns_names)
  } }
  data_sources = {
    tributary        = { name = "Tributary", key = "$TRIBUTARY_GRAFANA_KEY" }
    tributary-system = { name = "Tributary system", key = "$TRIBUTARY_GRAFANA_SYSTEM_KEY" }
  }
}

output "json" {
  value = jsonencode(merge(var.common, {
    join         = local.join
    first        = local.first
    operator_key = var.operator_key
    machines     = { for name, node in local.nodes : name => merge(node, { disk = var.machines[name].disk, tokens = var.core_tokens }) }
    token_secrets = concat(
      [{ secret = var.core_tokens, role = "core", machines = local.nodes }],
      [for region, group in var.edges : {
        secret   = var.edge_tokens[region]
        role     = "edge"
        machines = { for name, machine in group.machines : name => { location = region, hosts = machine.hosts } }
      }],
    )
  }))
}

output "join" {
  value = local.join
}

output "query_url" {
  value = local.query_url
}

output "node_cidrs" {
  description = "The public address of each core and edge as a range, by the node's name."
  value = merge(
    { for name, machine in var.machines : name => "${machine.address}/32" },
    [for group in var.edges : { for name, machine in group.machines : name => "${machine.address}/32" }]...
  )
}

output "grafana_data_source" {
  value = yamlencode({
    apiVersion = 1
    datasources = [for uid, source in local.data_sources : {
      name           = source.name
      uid            = uid
      type           = "prometheus"
      access         = "proxy"
      url            = local.query_url
      jsonData       = { prometheusType = "Prometheus", prometheusVersion = "2.50.0", timeInterval = "10s", httpHeaderName1 = "X-API-Key", tlsAuthWithCACert = true }
      secureJsonData = { httpHeaderValue1 = source.key, tlsCACert = "$__file{/etc/grafana/tributary-ca.pem}" }
    }]
  })
}

# printf and export are built into the shell, so the key is in no program's arguments.
output "fetch_operator_key" {
  value = <<-SHELL
    tributary_secret=$(${var.read_operator_key}) &&
      printf %s "$tributary_secret" | jq -er .ca > ca.pem &&
      TRIBUTARY_KEY=$(printf %s "$tributary_secret" | jq -er .key) &&
      export TRIBUTARY_KEY TRIBUTARY_CA="$PWD/ca.pem" TRIBUTARY_ADDRESS=${local.join[0]} &&
      unset tributary_secret
  SHELL
}

output "add_on_premises_edge" {
  value = "tributary ctl edge token --region site-1 --host HOST"
}

output "upgrade_status" {
  value = "tributary ctl upgrade status --wait --cores ${var.release}"
}
