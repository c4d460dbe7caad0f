# A platform team's Shared VPC, in a host project of its own, with Cloud NAT.

terraform {
  required_providers {
    google = { source = "hashicorp/google" }
  }
}

variable "region" {}

variable "has_nat" {
  default = true
}

provider "google" {
  project = "host-project"
  region  = var.region
}

resource "google_compute_network" "this" {
  name                    = "shared"
  auto_create_subnetworks = false
}

resource "google_compute_subnetwork" "this" {
  name          = "shared"
  network       = google_compute_network.this.id
  ip_cidr_range = "10.2.0.0/16"
}

resource "google_compute_router" "this" {
  name    = "shared"
  network = google_compute_network.this.id
}

resource "google_compute_address" "nat" {
  name = "nat"
}

resource "google_compute_router_nat" "this" {
  count                              = var.has_nat ? 1 : 0
  name                               = "shared"
  router                             = google_compute_router.this.name
  nat_ip_allocate_option             = "MANUAL_ONLY"
  nat_ips                            = [google_compute_address.nat.self_link]
  source_subnetwork_ip_ranges_to_nat = "ALL_SUBNETWORKS_ALL_IP_RANGES"
}

output "network" {
  value = { id = google_compute_network.this.id, subnets = [google_compute_subnetwork.this.id], private = true }
}

output "nat" {
  value = "${google_compute_address.nat.address}/32"
}
