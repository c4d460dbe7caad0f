# Three cores in three zones of one AWS region.

locals {
  layout  = module.inputs.regions[var.region]
  ports   = { udp = 7443, tcp = 7444 }
  sources = merge(module.settings.node_cidrs, { for cidr in toset(var.allowed_cidrs) : cidr => cidr })
}

module "inputs" {
  source  = "../internal/inputs"
  cloud   = "aws"
  role    = "core"
  name    = var.name
  archive = var.archive
  config  = var.config
  size    = var.size
  regions = { (var.region) = { count = 3, network = var.network, cidr = var.cidr, dns_names = var.dns_names } }
  cidrs   = { allowed_cidrs = var.allowed_cidrs, query_cidrs = var.query_cidrs, ssh_cidrs = var.ssh_cidrs }
  tags    = var.tags

  ssh_public_key = var.ssh_public_key
}

module "network" {
  source       = "../internal/aws-network"
  prefix       = local.layout.prefix
  region       = var.region
  cidr         = local.layout.cidr
  existing     = local.layout.network
  machine_type = local.layout.machine_type
  min_zones    = 3
  tags         = var.tags
}

module "machines" {
  source         = "../internal/aws-machines"
  prefix         = local.layout.prefix
  region         = var.region
  nodes          = local.layout.nodes
  machine_type   = local.layout.machine_type
  disk_gb        = local.layout.disk_gb
  network        = module.network.network
  bucket         = module.bucket.bucket
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = var.ssh_cidrs
  tags           = var.tags
}

module "balancer" {
  source                 = "../internal/aws-balancer"
  name                   = "${var.name}-query"
  region                 = var.region
  network                = module.network.network
  ports                  = [9090]
  public                 = var.query_public
  client_cidrs           = var.query_cidrs
  machines               = module.machines.machines
  machine_security_group = module.machines.security_group
  tags                   = var.tags
}

module "settings" {
  source            = "../internal/core-settings"
  common            = module.inputs.settings
  release           = module.inputs.release
  machines          = module.machines.machines
  balancer          = module.balancer.host
  dns_names         = var.dns_names
  edges             = var.edges
  operator_key      = local.secrets["operator-key"]
  core_tokens       = local.secrets["core-tokens"]
  edge_tokens       = local.edge_tokens
  read_operator_key = local.read_operator_key
}

module "bucket" {
  source   = "../internal/aws-bucket"
  prefix   = local.layout.prefix
  region   = var.region
  archive  = module.inputs.archive
  settings = module.settings.json
  tags     = var.tags
}

# Nodes reach the cores at their public addresses, so even the packets of another core come from its public address.
resource "aws_vpc_security_group_ingress_rule" "nodes" {
  for_each          = { for pair in setproduct(keys(local.sources), keys(local.ports)) : join(" ", pair) => pair }
  region            = var.region
  security_group_id = module.machines.security_group
  description       = each.value[0]
  cidr_ipv4         = local.sources[each.value[0]]
  ip_protocol       = each.value[1]
  from_port         = local.ports[each.value[1]]
  to_port           = local.ports[each.value[1]]
}
