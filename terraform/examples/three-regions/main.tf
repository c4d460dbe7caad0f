# One core in each of three regions, two on AWS and one on Google Cloud. The cluster survives the loss of any of them.

variable "project" {
  description = "The id of the Google Cloud project."
  type        = string
}

variable "archive" {
  description = "The path of the archive that `make dist` makes."
  type        = string
}

variable "allowed_cidrs" {
  description = "The public addresses of operators, clients and other edges, by name."
  type        = map(string)
}

variable "aws_regions" {
  description = "The regions of the cores on AWS. The first one has the secrets. Avoid us-east-1, without which IAM cannot be changed."
  type        = list(string)
  default     = ["eu-west-1", "us-east-2"]
}

variable "gcp_region" {
  description = "The region of the core on Google Cloud."
  type        = string
  default     = "us-west1"
}

variable "backup_region" {
  description = "The AWS region of the backup."
  type        = string
  default     = "eu-central-1"
}

variable "deletion_protection" {
  description = "Apply `false` before you replace or destroy a core."
  type        = bool
  default     = true
}

variable "restore_url" {
  description = "The output backup_url of an earlier cluster."
  type        = string
  default     = null
}

variable "restore_accept_loss" {
  description = "Whether the backup is restored although it has a gap."
  type        = bool
  default     = false
}

provider "aws" {
  region = var.aws_regions[0]
}

provider "google" {
  project = var.project
}

module "cores" {
  source              = "../../modules/aws-cores"
  archive             = var.archive
  regions             = [for name in var.aws_regions : { name = name, machines = { count = 1 } }]
  gcp_cores           = module.gcp_cores.cores
  backup              = { region = var.backup_region }
  restore_url         = var.restore_url
  restore_accept_loss = var.restore_accept_loss
  edge_accounts       = [var.project]
  allowed_cidrs       = var.allowed_cidrs
  query_public        = true
  query_cidrs         = var.allowed_cidrs
  deletion_protection = var.deletion_protection
}

module "gcp_cores" {
  source              = "../../modules/gcp-cores"
  archive             = var.archive
  regions             = [{ name = var.gcp_region, machines = { count = 1 } }]
  aws_cores           = module.cores.for_gcp_cores
  allowed_cidrs       = var.allowed_cidrs
  query_public        = true
  query_cidrs         = var.allowed_cidrs
  deletion_protection = var.deletion_protection
}

output "cluster" {
  description = "What edges in other states need."
  value       = module.cores.cluster
}

output "admin_addresses" {
  description = "For connect.sh."
  value       = module.cores.admin_addresses
}

output "operator_secret_id" {
  description = "For connect.sh."
  value       = module.cores.operator_secret_id
}

output "query_url" {
  description = "The URL of the web UI and of the Prometheus API."
  value       = module.cores.query_url
}

output "backup_url" {
  description = "The URL of the backup, for restore_url."
  value       = module.cores.backup_url
}

output "release" {
  description = "For `tributary ctl upgrade status --wait --cores`."
  value       = module.cores.release
}

output "load_balancers" {
  description = "The load balancer of each region, for a DNS name that fails over."
  value       = merge(module.cores.load_balancers, module.gcp_cores.load_balancers)
}
