# Edges on Google Cloud in a state of their own. Their cores can be in any project and in either cloud.

variable "project" {
  description = "The id of the Google Cloud project."
  type        = string
}

variable "archive" {
  description = "The path of the archive that `make dist` makes."
  type        = string
}

variable "cluster" {
  description = "The output `cluster` of the cores."
  type        = any
}

variable "region" {
  description = "The region of the edges."
  type        = string
}

variable "network" {
  description = "An existing network, as in { id = …, subnets = […], private = true }. By default a network is created."
  type        = any
  default     = {}
}

provider "google" {
  project = var.project
}

module "edges" {
  source  = "../../modules/gcp-edges"
  cluster = var.cluster
  region  = var.region
  network = var.network
  archive = var.archive
}

output "otlp_endpoints" {
  description = "The URLs for OTLP inside the network."
  value       = module.edges.otlp_endpoints
}

output "source_cidrs" {
  description = "The edges' addresses, for allowed_cidrs of the cores."
  value       = module.edges.source_cidrs
}
