# Three cores in one AWS region, and two edges in each of `edge_regions`.

provider "aws" {
  region = "eu-west-1"
}

module "cores" {
  source              = "../../modules/aws-cores"
  archive             = var.archive
  regions             = [{ name = "eu-west-1" }]
  allowed_cidrs       = merge(var.allowed_cidrs, values(module.edges)[*].source_cidrs...)
  query_public        = true
  query_cidrs         = var.allowed_cidrs
  deletion_protection = var.deletion_protection
  restore_url         = var.restore_url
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
