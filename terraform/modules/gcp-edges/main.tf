# Edges behind a load balancer in one Google Cloud region.

module "inputs" {
  source         = "../internal/inputs"
  cloud          = "gcp"
  role           = "edge"
  name           = var.cluster.name
  regions        = [{ name = var.region, machines = var.machines, network = var.network }]
  archive        = var.archive
  archive_sha256 = var.archive_sha256
  config         = var.config
  public         = var.otlp_public
  client_cidrs   = var.client_cidrs
  dns_names      = var.dns_names
  tls_secret     = var.tls_secret
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = var.ssh_cidrs
  tags           = var.tags
}

module "region" {
  source          = "../internal/gcp-region"
  layout          = module.inputs.regions[var.region]
  service_account = module.release.service_account.email
}

module "names" {
  source     = "../internal/edge-names"
  disks      = { for node, parts in module.region.parts : node => parts.disk_id }
  balancer   = module.region.balancer_identity
  dns_names  = var.dns_names
  tls_secret = var.tls_secret
}

module "settings" {
  source  = "../internal/settings"
  release = module.inputs.release
  regions = { (var.region) = { machines = module.region.machines, private_routes = module.region.private_routes } }
  cluster = var.cluster
  access  = local.access
}

module "release" {
  source   = "../internal/gcp-release"
  release  = module.inputs.release
  settings = module.settings.json
}

module "instances" {
  source     = "../internal/gcp-instances"
  layout     = module.inputs.regions[var.region]
  parts      = module.region.parts
  release    = module.release.machines[var.region]
  depends_on = [module.region, module.release]
}
