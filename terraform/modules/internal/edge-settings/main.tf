# What the edges read from their bucket, and the outputs that are the same in both clouds.

locals {
  hosts = { for region, group in var.regions : region => concat([group.balancer], group.dns_names) }
}

output "json" {
  value = jsonencode(merge(var.common, {
    join = var.cluster.join
    machines = merge([for region, group in var.regions : {
      for name, machine in group.machines : name => {
        disk     = machine.disk
        location = region
        hosts    = local.hosts[region]
        tokens   = lookup(var.cluster.tokens, region, null)
      }
    }]...)
  }))

  precondition {
    condition     = alltrue([for region in keys(var.regions) : contains(keys(var.cluster.tokens), region)])
    error_message = "The cores do not know all regions of these edges. Pass this module's output `edges` to the input `edges` of the cores."
  }
}

# The cores make var.cluster from this output, so it must not depend on var.cluster.
output "edges" {
  value = { for region, group in var.regions : region => {
    cloud    = var.cloud
    identity = group.identity
    machines = { for name, machine in group.machines : name => { address = machine.address, hosts = local.hosts[region] } }
  } }
}

output "otlp_endpoints" {
  value = { for region, group in var.regions : region => {
    grpc     = "https://${try(group.dns_names[0], group.balancer)}:4317"
    http     = "https://${try(group.dns_names[0], group.balancer)}:4318"
    balancer = group.balancer
  } }
}
