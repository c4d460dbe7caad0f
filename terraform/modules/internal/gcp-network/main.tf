# The network of one region: a new VPC with one subnet, or an existing one.

locals {
  create = var.existing == null
  fixed  = jsonencode({ prefix = var.prefix, region = var.region, cidr = var.cidr, network = var.existing })

  # A Shared VPC and its firewall rules belong to another project than the machines.
  project = try(regex("projects/([^/]+)/", var.existing.id)[0], null)
}

# Another value for one of these would replace all machines of the region in one apply.
resource "terraform_data" "fixed" {
  input = local.fixed

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == local.fixed
      error_message = "The name, region and network of existing machines cannot change. Go back to ${self.input}, or remove the machines first."
    }
  }
}

data "google_compute_network" "existing" {
  count   = local.create ? 0 : 1
  project = local.project
  name    = basename(var.existing.id)
}

data "google_compute_subnetwork" "existing" {
  count   = local.create ? 0 : 1
  project = local.project
  region  = var.region
  name    = basename(var.existing.subnets[0])
}

resource "google_compute_network" "this" {
  count                   = local.create ? 1 : 0
  name                    = var.prefix
  auto_create_subnetworks = false
}

resource "google_compute_subnetwork" "this" {
  count                    = local.create ? 1 : 0
  name                     = var.prefix
  region                   = var.region
  network                  = google_compute_network.this[0].id
  ip_cidr_range            = var.cidr
  private_ip_google_access = true
}

output "network" {
  value = {
    id      = local.create ? google_compute_network.this[0].self_link : data.google_compute_network.existing[0].self_link
    subnet  = local.create ? google_compute_subnetwork.this[0].self_link : data.google_compute_subnetwork.existing[0].self_link
    project = local.project
    cidrs   = local.create ? [var.cidr] : flatten([for subnet in data.google_compute_subnetwork.existing : [subnet.ip_cidr_range, subnet.secondary_ip_range[*].ip_cidr_range]])
  }
  depends_on = [terraform_data.fixed]
}
