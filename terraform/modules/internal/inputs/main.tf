# Checks the inputs that all four public modules have, and lays out the machines of each region.

locals {
  # The number of CPUs, the name of that size on AWS, and the gigabytes of the data disk.
  sizes = {
    small  = { cpus = 2, aws = "large", core = 100, edge = 30 }
    medium = { cpus = 4, aws = "xlarge", core = 500, edge = 50 }
    large  = { cpus = 8, aws = "2xlarge", core = 2000, edge = 100 }
  }
  families = {
    aws = { amd64 = { core = "m6i", edge = "c6i" }, arm64 = { core = "m7g", edge = "c7g" } }
    gcp = { amd64 = { core = "e2", edge = "e2" }, arm64 = { core = "c4a", edge = "c4a" } }
  }
  roles = {
    core = { cidr = "10.200.0.0/20", zones = 3, balancer = "query", ports = [9090] }
    edge = { cidr = "10.201.0.0/20", zones = 2, balancer = "otlp", ports = [4317, 4318] }
  }

  role         = local.roles[var.role]
  is_url       = startswith(var.archive, "https://")
  architecture = strcontains(basename(var.archive), "aarch64") ? "arm64" : "amd64"
  family       = local.families[var.cloud][local.architecture][var.role]
  types        = { for name, size in local.sizes : name => var.cloud == "aws" ? "${local.family}.${size.aws}" : "${local.family}-standard-${size.cpus}" }
}

output "regions" {
  description = "The layout of each region: its machines, its network and its load balancer."
  value = { for region in var.regions : region.name => merge(region.machines, {
    region        = region.name
    prefix        = "${var.name}-${var.role}-${region.name}"
    nodes         = [for number in range(region.machines.count) : "${var.role}-${region.name}-${number + 1}"]
    min_zones     = min(region.machines.count, local.role.zones)
    architecture  = local.architecture
    instance_type = coalesce(region.machines.instance_type, local.types[region.machines.size])
    disk_gb       = coalesce(region.machines.disk_gb, local.sizes[region.machines.size][var.role])
    network       = merge(region.network, { cidr = coalesce(region.network.cidr, local.role.cidr) })
    balancer      = { name = "${var.name}-${local.role.balancer}", ports = local.role.ports, public = var.public, clients = var.client_cidrs }
    dns_names     = var.dns_names
    ssh_cidrs     = var.ssh_cidrs
    tags          = var.tags
  }) }
}

output "release" {
  description = "What the machines of all regions install, and what they need for it."
  value = {
    role           = var.role
    name           = "${var.name}-${var.role}"
    region         = var.regions[0].name
    kms_key        = var.regions[0].machines.kms_key
    other_regions  = { for region in slice(var.regions, 1, length(var.regions)) : region.name => region.machines.kms_key }
    path           = local.is_url ? null : var.archive
    url            = local.is_url ? var.archive : null
    sha256         = local.is_url ? var.archive_sha256 : filesha256(var.archive)
    config         = var.config
    tls_secret     = var.tls_secret
    oidc_secret    = var.oidc_secret
    ssh_public_key = var.ssh_public_key
    tags           = var.tags
  }
}
