# Cores in one or more Google Cloud regions.

locals {
  first     = var.regions[0].name
  machines  = merge(values(module.region)[*].machines...)
  cluster   = local.is_first ? module.cluster[0].for_cores : var.aws_cores.cluster
  query_url = "https://${module.region[local.first].host}:9090"
  sources   = merge({ for name, core in local.cluster.cores : name => "${core.address}/32" }, var.allowed_cidrs)
  tcp_ports = var.open_port_443 ? ["7444", "443"] : ["7444"]

  # Whether the cluster has its secrets and its backup here, and not on AWS.
  is_first = var.aws_cores == null
}

module "inputs" {
  source         = "../internal/inputs"
  cloud          = "gcp"
  role           = "core"
  name           = var.name
  regions        = var.regions
  archive        = var.archive
  archive_sha256 = var.archive_sha256
  config         = var.config
  public         = var.query_public
  client_cidrs   = var.query_cidrs
  dns_names      = var.dns_names
  tls_secret     = var.tls_secret
  oidc_secret    = var.oidc_secret
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = var.ssh_cidrs
  tags           = var.tags
}

module "fixed" {
  source = "../internal/fixed"
  values = { first_region = local.first }
}

module "region" {
  source          = "../internal/gcp-region"
  for_each        = module.inputs.regions
  layout          = each.value
  service_account = module.release.service_account.email
}

module "cluster" {
  source            = "../internal/cluster"
  count             = local.is_first ? 1 : 0
  name              = var.name
  first_region      = local.first
  cores             = local.machines
  secrets           = local.secrets
  backup            = local.backup
  restore           = local.restore
  max_round_trip_ms = var.max_round_trip_ms
  edge_tenants      = var.edge_tenants
}

module "settings" {
  source  = "../internal/settings"
  release = module.inputs.release
  regions = module.region
  cluster = local.cluster
  access  = local.is_first ? {} : var.aws_cores.access

  admin_extra = var.open_port_443 ? "0.0.0.0:443" : null
}

module "release" {
  source   = "../internal/gcp-release"
  release  = module.inputs.release
  settings = module.settings.json
}

resource "google_compute_firewall" "nodes" {
  for_each                = module.inputs.regions
  name                    = "${each.value.prefix}-nodes"
  project                 = module.region[each.key].network.project
  network                 = module.region[each.key].network.id
  priority                = 900
  source_ranges           = values(local.sources)
  target_service_accounts = [module.release.service_account.email]

  allow {
    protocol = "udp"
    ports    = ["7443"]
  }

  allow {
    protocol = "tcp"
    ports    = local.tcp_ports
  }
}

resource "google_compute_firewall" "edges" {
  for_each                = { for name, layout in module.inputs.regions : name => layout if length(var.edge_cidrs) > 0 }
  name                    = "${each.value.prefix}-edges"
  project                 = module.region[each.key].network.project
  network                 = module.region[each.key].network.id
  priority                = 900
  source_ranges           = values(var.edge_cidrs)
  target_service_accounts = [module.release.service_account.email]

  allow {
    protocol = "udp"
    ports    = ["7443"]
  }

  allow {
    protocol = "tcp"
    ports    = local.tcp_ports
  }
}

module "instances" {
  source              = "../internal/gcp-instances"
  for_each            = module.inputs.regions
  layout              = each.value
  parts               = module.region[each.key].parts
  release             = module.release.machines[each.key]
  deletion_protection = var.deletion_protection

  depends_on = [
    module.fixed, module.region, module.release,
    google_compute_firewall.nodes, google_secret_manager_secret_iam_member.cores, google_secret_manager_secret_iam_member.aws_edges,
    google_storage_bucket_iam_member.backup, google_iam_workload_identity_pool_provider.aws,
  ]
}

module "guard" {
  source       = "../internal/guard"
  is_protected = var.deletion_protection
  depends_on   = [module.instances, google_compute_firewall.edges]
}
