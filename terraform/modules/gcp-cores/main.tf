# Three cores in three zones of one Google Cloud region.

locals {
  layout = module.inputs.regions[var.region]
}

module "inputs" {
  source  = "../internal/inputs"
  cloud   = "gcp"
  role    = "core"
  name    = var.name
  archive = var.archive
  config  = var.config
  size    = var.size
  regions = { (var.region) = { count = 3, network = var.network, cidr = var.cidr, dns_names = var.dns_names } }
  cidrs   = { allowed_cidrs = var.allowed_cidrs, query_cidrs = var.query_cidrs, ssh_cidrs = var.ssh_cidrs }
  tags    = var.tags
}

module "network" {
  source   = "../internal/gcp-network"
  prefix   = local.layout.prefix
  region   = var.region
  cidr     = local.layout.cidr
  existing = local.layout.network
}

module "machines" {
  source         = "../internal/gcp-machines"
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
  source          = "../internal/gcp-balancer"
  name            = "${var.name}-query"
  region          = var.region
  network         = module.network.network
  ports           = [9090]
  public          = var.query_public
  client_cidrs    = var.query_cidrs
  groups          = module.machines.groups
  service_account = module.machines.identity.name
  tags            = var.tags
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
  source   = "../internal/gcp-bucket"
  prefix   = local.layout.prefix
  region   = var.region
  archive  = module.inputs.archive
  settings = module.settings.json
  tags     = var.tags
}

# Nodes reach the cores at their public addresses, so even the packets of another core come from its public address.
resource "google_compute_firewall" "nodes" {
  name                    = "${local.layout.prefix}-nodes"
  project                 = module.network.network.project
  network                 = module.network.network.id
  priority                = 900
  source_ranges           = concat(values(module.settings.node_cidrs), var.allowed_cidrs)
  target_service_accounts = [module.machines.identity.name]

  allow {
    protocol = "udp"
    ports    = ["7443"]
  }

  allow {
    protocol = "tcp"
    ports    = ["7444"]
  }
}
