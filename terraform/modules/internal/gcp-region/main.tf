# All that the machines of one region need, and that outlives them: a network, addresses, disks and a load balancer.

locals {
  region    = var.layout.region
  all_zones = sort([for zone in data.google_compute_zones.all.names : zone if can(regex("-[a-z]$", zone))])
  zones     = coalescelist(var.layout.zones, terraform_data.default_zones.input)
  nodes     = { for index, node in var.layout.nodes : node => { name = "${var.layout.prefix}-${index + 1}", zone = element(local.zones, index) } }
  device    = "tributary-data"

  # The fourth generation of machines has no persistent disks.
  default_disk_type = can(regex("^[a-z]4", var.layout.instance_type)) ? "hyperdisk-balanced" : "pd-balanced"
}

data "google_compute_zones" "all" {
  region = local.region
}

# Machines keep their zones when Google adds one.
resource "terraform_data" "default_zones" {
  input = slice(local.all_zones, 0, 3)

  lifecycle {
    ignore_changes = [input]
  }
}

resource "google_compute_address" "machine" {
  for_each     = local.nodes
  name         = each.value.name
  region       = local.region
  address_type = local.given.private ? "INTERNAL" : "EXTERNAL"
  subnetwork   = local.given.private ? local.subnet : null
  labels       = var.layout.tags
}

# The provider shrinks disks by replacing them all. A plan cannot know their present size, but it knows the first one.
resource "terraform_data" "first_disk_gb" {
  input = var.layout.disk_gb

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input <= var.layout.disk_gb
      error_message = "Disks cannot shrink. Set disk_gb to their present size, which is at least ${self.input}."
    }
  }
}

resource "google_compute_disk" "data" {
  for_each         = local.nodes
  name             = "${each.value.name}-data"
  zone             = each.value.zone
  type             = coalesce(var.layout.disk_type, local.default_disk_type)
  size             = var.layout.disk_gb
  provisioned_iops = var.layout.disk_iops
  labels           = var.layout.tags

  dynamic "disk_encryption_key" {
    for_each = var.layout.kms_key[*]
    content {
      kms_key_self_link = disk_encryption_key.value
    }
  }

  # A change of these would replace all disks at once. It reaches a disk when that one is replaced.
  lifecycle {
    ignore_changes = [type, disk_encryption_key]
    precondition {
      condition     = length(distinct(local.zones)) >= var.layout.min_zones && length(setsubtract(local.zones, local.all_zones)) == 0
      error_message = "The machines need ${var.layout.min_zones} of the zones ${join(", ", local.all_zones)}. Give other zones."
    }
  }
}

# An existing network may allow more: the network "default" opens SSH to everybody. The modules' own rules have priority 900.
resource "google_compute_firewall" "deny" {
  name                    = "${var.layout.prefix}-deny"
  project                 = local.project
  network                 = local.network
  priority                = 910
  source_ranges           = ["0.0.0.0/0"]
  target_service_accounts = [var.service_account]

  deny {
    protocol = "all"
  }
}

resource "google_compute_firewall" "ssh" {
  count                   = length(var.layout.ssh_cidrs) == 0 ? 0 : 1
  name                    = "${var.layout.prefix}-ssh"
  project                 = local.project
  network                 = local.network
  priority                = 900
  source_ranges           = values(var.layout.ssh_cidrs)
  target_service_accounts = [var.service_account]

  allow {
    protocol = "tcp"
    ports    = ["22"]
  }
}

output "machines" {
  description = "What the cluster and the machines themselves know of each machine."
  value = { for node, machine in local.nodes : node => {
    region      = local.region
    zone        = machine.zone
    is_private  = local.given.private
    subnet_cidr = local.cidrs[0]
    address     = google_compute_address.machine[node].address
    hosts       = concat([google_compute_address.balancer.address], var.layout.dns_names)
    disk        = "/dev/disk/by-id/google-${local.device}"
  } }
}

output "parts" {
  description = "What each instance is made of."
  value = { for node, machine in local.nodes : node => merge(machine, {
    image          = coalesce(var.layout.image, "debian-cloud/debian-13${var.layout.architecture == "arm64" ? "-arm64" : ""}")
    boot_disk_type = local.default_disk_type
    subnet         = local.subnet
    address        = google_compute_address.machine[node].address
    disk           = google_compute_disk.data[node].self_link
    disk_id        = google_compute_disk.data[node].disk_id
    device         = local.device
    group          = google_compute_instance_group.this[machine.zone].name
  }) }
}

output "project" {
  description = "The project of the machines."
  value       = data.google_compute_zones.all.project
}
