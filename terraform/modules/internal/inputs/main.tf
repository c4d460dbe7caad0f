# Checks the inputs that all four public modules have, and says which machines each region gets.

locals {
  sizes = {
    core = {
      small  = { aws = "m6i.large", gcp = "e2-standard-2", disk_gb = 100 }
      medium = { aws = "m6i.xlarge", gcp = "e2-standard-4", disk_gb = 500 }
      large  = { aws = "m6i.2xlarge", gcp = "e2-standard-8", disk_gb = 2000 }
    }
    edge = {
      small  = { aws = "c6i.large", gcp = "e2-standard-2", disk_gb = 30 }
      medium = { aws = "c6i.xlarge", gcp = "e2-standard-4", disk_gb = 50 }
      large  = { aws = "c6i.2xlarge", gcp = "e2-standard-8", disk_gb = 100 }
    }
  }
  default_cidr = { core = "10.200.0.0/20", edge = "10.201.0.0/20" }
  sha256       = filesha256(var.archive)
}

output "regions" {
  description = "For each region: the prefix of its resources' names, its machines, and its network."
  value = { for region, given in var.regions : region => {
    prefix       = var.role == "core" ? "${var.name}-core" : "${var.name}-edge-${region}"
    nodes        = [for number in range(1, given.count + 1) : var.role == "core" ? "core-${number}" : "edge-${region}-${number}"]
    machine_type = local.sizes[var.role][coalesce(given.size, var.size)][var.cloud]
    disk_gb      = local.sizes[var.role][coalesce(given.size, var.size)].disk_gb
    network      = given.network
    cidr         = coalesce(given.cidr, local.default_cidr[var.role])
    dns_names    = given.dns_names
  } }

  # Nothing is planned with a wrong input, so the message about it is the only one.
  depends_on = [var.cidrs, var.tags]
}

output "settings" {
  description = "The part of settings.json that cores and edges have in common."
  value       = { sha256 = local.sha256, config = var.config, role = var.role, ssh_public_key = var.ssh_public_key }
}

output "release" {
  description = "The name by which `tributary ctl upgrade status` knows this archive with this configuration."
  value       = join("+", compact([substr(local.sha256, 0, 16), var.config == "" ? "" : substr(sha256(var.config), 0, 8)]))
}

output "archive" {
  description = "The path of the archive, once it is known to exist."
  value       = var.archive
}
