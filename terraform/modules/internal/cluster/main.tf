# What the cores of all regions know about their cluster, and the part of it that edges need.

locals {
  has_one_region = length(distinct(values(var.cores)[*].region)) == 1

  for_edges = {
    name          = var.name
    join          = [for core in var.cores : "${core.address}:7444"]
    private_cidrs = [for core in var.cores : core.subnet_cidr if core.is_private]
    edge_token    = var.secrets["edge-token"]
  }
}

output "for_edges" {
  value = local.for_edges
}

output "for_cores" {
  value = merge(local.for_edges, {
    first             = "core-${var.first_region}-1"
    operator_key      = var.secrets["operator-key"]
    core_tokens       = var.secrets["core-tokens"]
    backup            = var.backup
    restore           = var.restore
    edge_tenants      = var.edge_tenants
    max_round_trip_ms = coalesce(var.max_round_trip_ms, local.has_one_region ? 100 : 250)

    # The replicas of a shard are in three locations.
    cores = { for name, core in var.cores : name => {
      location = local.has_one_region ? core.zone : core.region
      address  = core.address
      hosts    = concat([core.address], core.hosts)
    } }
  })

  precondition {
    condition     = length(distinct(values(var.cores)[*].is_private)) == 1
    error_message = "Either all cores are in private networks, or none."
  }
  precondition {
    condition     = var.restore == null || var.backup != null
    error_message = "restore_url needs a backup for the new cluster: leave backup.enabled on."
  }
  precondition {
    condition     = contains(range(1, 1000), coalesce(var.max_round_trip_ms, 1))
    error_message = "max_round_trip_ms must be a whole number from 1 to 999."
  }
}
