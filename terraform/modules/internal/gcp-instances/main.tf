# The instances of one region. Callers make them depend on all else, so Terraform deletes them first: an edge can then still
# deliver its counts, and a protected core stops a destroy before it has done any harm.

resource "terraform_data" "disk" {
  for_each         = toset(var.layout.nodes)
  triggers_replace = var.parts[each.key].disk_id
}

resource "google_compute_instance" "this" {
  for_each            = toset(var.layout.nodes)
  name                = var.parts[each.key].name
  zone                = var.parts[each.key].zone
  machine_type        = var.layout.instance_type
  deletion_protection = var.deletion_protection
  labels              = var.layout.tags

  metadata = {
    block-project-ssh-keys = "true"
    ssh-keys               = var.release.ssh_public_key == null ? null : "admin:${trimspace(var.release.ssh_public_key)}"
    startup-script         = templatefile("${path.module}/../boot.sh.tftpl", merge(var.release.boot, { name = each.key }))
  }

  boot_disk {
    kms_key_self_link = var.layout.kms_key

    initialize_params {
      image = var.parts[each.key].image
      type  = var.parts[each.key].boot_disk_type
      size  = 20
    }
  }

  attached_disk {
    source      = var.parts[each.key].disk
    device_name = var.parts[each.key].device
  }

  network_interface {
    subnetwork = var.parts[each.key].subnet
    network_ip = var.layout.network.private ? var.parts[each.key].address : null

    dynamic "access_config" {
      for_each = var.layout.network.private ? [] : [var.parts[each.key].address]
      content {
        nat_ip = access_config.value
      }
    }
  }

  service_account {
    email  = var.release.service_account
    scopes = ["cloud-platform"]
  }

  shielded_instance_config {
    enable_secure_boot          = true
    enable_vtpm                 = true
    enable_integrity_monitoring = true
  }

  # A change of any of these would reach all machines at once. It reaches a machine when that one is replaced.
  lifecycle {
    ignore_changes       = [machine_type, boot_disk, metadata["startup-script"]]
    replace_triggered_by = [terraform_data.disk[each.key]]
  }
}

# Terraform deletes it before the instance, so it needs protection too.
resource "google_compute_instance_group_membership" "this" {
  for_each        = toset(var.layout.nodes)
  zone            = var.parts[each.key].zone
  instance_group  = var.parts[each.key].group
  instance        = google_compute_instance.this[each.key].self_link
  deletion_policy = var.deletion_protection ? "PREVENT" : "DELETE"

  lifecycle {
    replace_triggered_by = [google_compute_instance.this[each.key].instance_id]
  }
}

output "ids" {
  value = { for node, instance in google_compute_instance.this : node => instance.id }
}
