# The machines of one region. Each has a disk and a public address that outlive it.

locals {
  device = "tributary-data"
  zones  = sort([for zone in data.google_compute_zones.all.names : zone if can(regex("-[a-z]$", zone))])
  nodes = { for index, node in var.nodes : node => {
    name  = "${var.prefix}-${index + 1}"
    group = index % 3
  } }
}

data "google_compute_zones" "all" {
  region = var.region
}

# There is one group for each zone however many machines there are, because a group cannot be deleted while a balancer uses it.
resource "google_compute_instance_group" "this" {
  count   = 3
  name    = "${var.prefix}-zone-${count.index + 1}"
  zone    = local.zones[count.index]
  network = var.network.id

  lifecycle {
    ignore_changes = [zone]
  }
}

resource "google_compute_address" "this" {
  for_each = local.nodes
  name     = each.value.name
  region   = var.region
  labels   = var.tags
}

# The provider shrinks disks by replacing them, all in one apply. To refuse that, a plan has to know their present size. Disks
# cannot be listed, and reading one fails while it does not exist, so the size is noted in the service account's display name.
data "google_service_accounts" "present" {}

resource "google_compute_disk" "data" {
  for_each                       = local.nodes
  name                           = "${each.value.name}-data"
  zone                           = google_compute_instance_group.this[each.value.group].zone
  type                           = "pd-balanced"
  size                           = var.disk_gb
  create_snapshot_before_destroy = true
  labels                         = var.tags

  # The default has the disk's name, with which the snapshot's name could exceed 63 characters.
  create_snapshot_before_destroy_prefix = each.value.name

  lifecycle {
    precondition {
      condition = alltrue([
        for account in data.google_service_accounts.present.accounts :
        try(tonumber(regex("^${var.prefix} with disks of ([0-9]+) GB$", account.display_name)[0]), 0) <= var.disk_gb
      ])
      error_message = "The disk of ${each.key} is larger than ${var.disk_gb} GB, and disks cannot shrink. Go back to the earlier instance size."
    }
  }
}

resource "google_compute_instance" "this" {
  for_each     = local.nodes
  name         = each.value.name
  zone         = google_compute_disk.data[each.key].zone
  machine_type = var.machine_type
  labels       = var.tags

  metadata = {
    block-project-ssh-keys = "true"
    ssh-keys               = var.ssh_public_key == null ? null : "admin:${trimspace(var.ssh_public_key)}"
    startup-script = templatefile("${path.module}/../boot.sh.tftpl", {
      cloud = "gcp", region = var.bucket.region, bucket = var.bucket.name, name = each.key
    })
  }

  boot_disk {
    initialize_params {
      image = "debian-cloud/debian-12"
      type  = "pd-balanced"
      size  = 10
    }
  }

  attached_disk {
    source      = google_compute_disk.data[each.key].self_link
    device_name = local.device
  }

  network_interface {
    subnetwork = var.network.subnet

    access_config {
      nat_ip = google_compute_address.this[each.key].address
    }
  }

  service_account {
    email  = google_service_account.this.email
    scopes = ["cloud-platform"]
  }

  shielded_instance_config {
    enable_secure_boot          = true
    enable_vtpm                 = true
    enable_integrity_monitoring = true
  }

  depends_on = [google_compute_firewall.deny]

  # A change of any of these would reach all machines at once. It reaches a machine when that one is replaced.
  lifecycle {
    ignore_changes       = [machine_type, boot_disk, metadata["startup-script"]]
    replace_triggered_by = [google_compute_disk.data[each.key].disk_id]
  }
}

resource "google_compute_instance_group_membership" "this" {
  for_each       = local.nodes
  zone           = google_compute_instance_group.this[each.value.group].zone
  instance_group = google_compute_instance_group.this[each.value.group].name
  instance       = google_compute_instance.this[each.key].self_link

  lifecycle {
    replace_triggered_by = [google_compute_instance.this[each.key].instance_id]
  }
}

output "machines" {
  value = { for node in var.nodes : node => {
    address = google_compute_address.this[node].address
    zone    = google_compute_disk.data[node].zone
    disk    = "/dev/disk/by-id/google-${local.device}"
  } }
}

output "groups" {
  value      = google_compute_instance_group.this[*].self_link
  depends_on = [google_compute_instance_group_membership.this]
}
