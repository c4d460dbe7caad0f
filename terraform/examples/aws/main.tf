# Three cores in one AWS region, and two edges in each of `edge_regions`.

provider "aws" {
  region = var.region
}

module "cores" {
  source              = "../../modules/aws-cores"
  archive             = var.archive
  regions             = [{ name = var.region }]
  allowed_cidrs       = var.allowed_cidrs
  edge_cidrs          = merge(values(module.edges)[*].source_cidrs...)
  query_public        = true
  query_cidrs         = var.allowed_cidrs
  deletion_protection = var.deletion_protection
  backup              = { region = var.backup_region }
  restore_url         = var.restore_url
  restore_accept_loss = var.restore_accept_loss
}

module "edges" {
  source       = "../../modules/aws-edges"
  for_each     = var.edge_regions
  cluster      = module.cores.cluster
  region       = each.key
  archive      = var.archive
  otlp_public  = true
  client_cidrs = var.allowed_cidrs
}
