# Cores and edges on Google Cloud.

provider "google" {
  project = var.project
}

locals {
  public_cidrs = var.public ? var.allowed_cidrs : []
  ssh_cidrs    = var.ssh_public_key == null ? [] : var.allowed_cidrs
}

module "cores" {
  source         = "../../modules/gcp-cores"
  name           = var.name
  archive        = var.archive
  config         = var.core_config
  size           = var.size
  region         = var.core_region
  edges          = module.edges.edges
  network        = var.core_network
  allowed_cidrs  = var.allowed_cidrs
  query_public   = var.public
  query_cidrs    = concat(local.public_cidrs, var.query_cidrs)
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = local.ssh_cidrs
  tags           = var.tags
}

module "edges" {
  source         = "../../modules/gcp-edges"
  name           = var.name
  archive        = var.archive
  config         = var.edge_config
  size           = var.size
  regions        = var.edge_regions
  cluster        = module.cores.cluster
  otlp_public    = var.public
  client_cidrs   = concat(local.public_cidrs, var.client_cidrs)
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = local.ssh_cidrs
  tags           = var.tags
}
