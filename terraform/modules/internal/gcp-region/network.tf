# The network: a new VPC with one subnet, or an existing one.

locals {
  given  = var.layout.network
  create = length(local.given.subnets) == 0

  # A Shared VPC and its firewall rules belong to another project than the machines.
  project = try(regex("projects/([^/]+)/", local.given.id)[0], null)
  network = one(concat(google_compute_network.this[*].self_link, data.google_compute_network.existing[*].self_link))
  subnet  = one(concat(google_compute_subnetwork.this[*].self_link, data.google_compute_subnetwork.existing[*].self_link))
  cidrs   = local.create ? [local.given.cidr] : flatten([for subnet in data.google_compute_subnetwork.existing : [subnet.ip_cidr_range, subnet.secondary_ip_range[*].ip_cidr_range]])
}

module "fixed" {
  source = "../fixed"
  values = { name = var.layout.prefix, architecture = var.layout.architecture, cidr = local.given.cidr, id = local.given.id, subnets = local.given.subnets, private = local.given.private }
}

data "google_compute_network" "existing" {
  count   = local.create ? 0 : 1
  project = local.project
  name    = basename(local.given.id)
}

data "google_compute_subnetwork" "existing" {
  count   = local.create ? 0 : 1
  project = local.project
  region  = local.region
  name    = basename(local.given.subnets[0])
}

data "google_compute_routers" "existing" {
  count   = local.given.private && local.given.check ? 1 : 0
  project = local.project
  region  = local.region
}

resource "google_compute_network" "this" {
  count                   = local.create ? 1 : 0
  name                    = var.layout.prefix
  auto_create_subnetworks = false
}

resource "google_compute_subnetwork" "this" {
  count                    = local.create ? 1 : 0
  name                     = var.layout.prefix
  region                   = local.region
  network                  = google_compute_network.this[0].id
  ip_cidr_range            = local.given.cidr
  private_ip_google_access = true
}

output "network" {
  value = { id = local.network, project = local.project }

  precondition {
    condition = alltrue([for found in data.google_compute_routers.existing : anytrue([
      for router in found.routers : basename(router.network) == basename(local.given.id) && length(router.nats) > 0
    ])])
    error_message = "The network has no Cloud NAT in ${local.region}, so machines without public addresses could not reach their bucket, the secret store or the cores. Add one. If Private Google Access and private routes serve these instead, set network.check = false."
  }
}

output "private_routes" {
  description = "The ranges that the machines reach from their private addresses. The provider cannot list the routes of a network."
  value       = local.given.private ? ["0.0.0.0/0"] : []
}
