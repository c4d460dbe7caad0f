# Edges behind a load balancer, in any number of AWS regions.

module "inputs" {
  source  = "../internal/inputs"
  cloud   = "aws"
  role    = "edge"
  name    = var.name
  archive = var.archive
  config  = var.config
  size    = var.size
  regions = var.regions
  cidrs   = { client_cidrs = var.client_cidrs, ssh_cidrs = var.ssh_cidrs }
  tags    = var.tags

  ssh_public_key = var.ssh_public_key
}

module "network" {
  source       = "../internal/aws-network"
  for_each     = module.inputs.regions
  prefix       = each.value.prefix
  region       = each.key
  cidr         = each.value.cidr
  existing     = each.value.network
  machine_type = each.value.machine_type
  min_zones    = 2
  tags         = var.tags
}

module "machines" {
  source         = "../internal/aws-machines"
  for_each       = module.inputs.regions
  prefix         = each.value.prefix
  region         = each.key
  nodes          = each.value.nodes
  machine_type   = each.value.machine_type
  disk_gb        = each.value.disk_gb
  network        = module.network[each.key].network
  bucket         = module.bucket.bucket
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = var.ssh_cidrs
  tags           = var.tags
}

module "balancer" {
  source                 = "../internal/aws-balancer"
  for_each               = module.inputs.regions
  name                   = "${var.name}-otlp"
  region                 = each.key
  network                = module.network[each.key].network
  ports                  = [4317, 4318]
  public                 = var.otlp_public
  client_cidrs           = var.client_cidrs
  machines               = module.machines[each.key].machines
  machine_security_group = module.machines[each.key].security_group
  tags                   = var.tags
}

module "settings" {
  source  = "../internal/edge-settings"
  cloud   = "aws"
  common  = module.inputs.settings
  cluster = var.cluster
  regions = { for region, layout in module.inputs.regions : region => {
    identity  = module.machines[region].identity
    machines  = module.machines[region].machines
    balancer  = module.balancer[region].host
    dns_names = layout.dns_names
  } }
}

module "bucket" {
  source   = "../internal/aws-bucket"
  prefix   = "${var.name}-edge"
  region   = null # that of the provider
  archive  = module.inputs.archive
  settings = module.settings.json
  tags     = var.tags
}
