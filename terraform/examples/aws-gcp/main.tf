# Cores on AWS, and edges on AWS and Google Cloud.

provider "aws" {
  region = var.core_region
}

provider "google" {
  project = var.project
}

locals {
  public_cidrs = var.public ? var.allowed_cidrs : []
  ssh_cidrs    = var.ssh_public_key == null ? [] : var.allowed_cidrs

  # AWS has a dash before the number of a region (us-east-1), and Google Cloud has none (us-east1).
  aws_regions = { for region, given in var.edge_regions : region => given if can(regex("-[0-9]+$", region)) }
  gcp_regions = { for region, given in var.edge_regions : region => given if !can(regex("-[0-9]+$", region)) }
}

module "cores" {
  source         = "../../modules/aws-cores"
  name           = var.name
  archive        = var.archive
  config         = var.core_config
  size           = var.size
  region         = var.core_region
  edges          = merge(module.aws_edges.edges, module.gcp_edges.edges)
  network        = var.core_network
  allowed_cidrs  = var.allowed_cidrs
  query_public   = var.public
  query_cidrs    = concat(local.public_cidrs, var.query_cidrs)
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = local.ssh_cidrs
  tags           = var.tags
}

module "aws_edges" {
  source         = "../../modules/aws-edges"
  name           = var.name
  archive        = var.archive
  config         = var.edge_config
  size           = var.size
  regions        = local.aws_regions
  cluster        = module.cores.cluster
  otlp_public    = var.public
  client_cidrs   = concat(local.public_cidrs, var.client_cidrs)
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = local.ssh_cidrs
  tags           = var.tags
}

module "gcp_edges" {
  source         = "../../modules/gcp-edges"
  name           = var.name
  archive        = var.archive
  config         = var.edge_config
  size           = var.size
  regions        = local.gcp_regions
  cluster        = module.cores.cluster
  otlp_public    = var.public
  client_cidrs   = concat(local.public_cidrs, var.client_cidrs)
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = local.ssh_cidrs
  tags           = var.tags
}
