# An id has at most 30 characters, which is too few for some regions' names.
resource "google_service_account" "this" {
  account_id   = replace(var.prefix, var.region, substr(sha256(var.region), 0, 8))
  display_name = "${var.prefix} with disks of ${var.disk_gb} GB"
}

# This role can get objects, and neither list nor write them.
resource "google_storage_bucket_iam_member" "read" {
  bucket = var.bucket.name
  role   = "roles/storage.legacyObjectReader"
  member = "serviceAccount:${google_service_account.this.email}"
}

# An existing network may allow more: the network "default" opens SSH to everybody. The modules' own rules have priority 900.
resource "google_compute_firewall" "deny" {
  name                    = "${var.prefix}-deny"
  project                 = var.network.project
  network                 = var.network.id
  priority                = 910
  source_ranges           = ["0.0.0.0/0"]
  target_service_accounts = [google_service_account.this.email]

  deny {
    protocol = "all"
  }
}

resource "google_compute_firewall" "ssh" {
  count                   = length(var.ssh_cidrs) == 0 ? 0 : 1
  name                    = "${var.prefix}-ssh"
  project                 = var.network.project
  network                 = var.network.id
  priority                = 900
  source_ranges           = var.ssh_cidrs
  target_service_accounts = [google_service_account.this.email]

  allow {
    protocol = "tcp"
    ports    = ["22"]
  }
}

output "identity" {
  value = { name = google_service_account.this.email, id = google_service_account.this.unique_id }
}
