# Cores and edges on AWS.

provider "aws" {
  region = var.core_region
}

module "cores" {
  source        = "../../modules/aws-cores"
  name          = var.name
  archive       = var.archive
  config        = var.core_config
  size          = var.size
  region        = var.core_region
  edges         = module.edges.edges
  allowed_cidrs = var.allowed_cidrs
  tags          = var.tags
}

module "edges" {
  source       = "../../modules/aws-edges"
  name         = var.name
  archive      = var.archive
  config       = var.edge_config
  size         = var.size
  regions      = var.edge_regions
  cluster      = module.cores.cluster
  client_cidrs = var.client_cidrs
  tags         = var.tags
}
