# The private bucket from which machines fetch their release and their settings, and the service account with which they do it.

# Its id is random, which makes the bucket's name unique among those of all projects.
resource "terraform_data" "suffix" {}

resource "google_storage_bucket" "this" {
  name                        = "${var.release.name}-${substr(terraform_data.suffix.id, 0, 13)}"
  location                    = upper(var.release.region)
  uniform_bucket_level_access = true
  public_access_prevention    = "enforced"
  force_destroy               = true
  labels                      = var.release.tags

  soft_delete_policy {
    retention_duration_seconds = 0
  }

  dynamic "encryption" {
    for_each = var.release.kms_key[*]
    content {
      default_kms_key_name = encryption.value
    }
  }
}

# With ABANDON, replacing an object overwrites it, so it is never missing. It is deleted with the bucket.
resource "google_storage_bucket_object" "archive" {
  count           = length(var.release.path[*])
  bucket          = google_storage_bucket.this.name
  name            = "tributary.tar.gz"
  source          = var.release.path
  source_md5hash  = filemd5(var.release.path)
  content_type    = "application/gzip"
  deletion_policy = "ABANDON"
}

resource "terraform_data" "settings" {
  input = sha256(var.settings)
}

resource "google_storage_bucket_object" "settings" {
  bucket          = google_storage_bucket.this.name
  name            = "settings.json"
  content         = var.settings
  content_type    = "application/json"
  deletion_policy = "ABANDON"

  # A machine that sees a new SHA-256 must find the archive that has it.
  depends_on = [google_storage_bucket_object.archive]

  # The provider fails to update an object whose content is not known until the apply ("inconsistent final plan").
  lifecycle {
    replace_triggered_by = [terraform_data.settings]
  }
}

# An id has at most 30 characters, which is too few for some regions' names.
resource "google_service_account" "this" {
  account_id   = "${var.release.name}-${substr(sha256(var.release.region), 0, 8)}"
  display_name = "${var.release.name}-${var.release.region}"
}

# This role can get objects, and neither list nor write them.
resource "google_storage_bucket_iam_member" "read" {
  bucket = google_storage_bucket.this.name
  role   = "roles/storage.legacyObjectReader"
  member = "serviceAccount:${google_service_account.this.email}"
}

resource "google_secret_manager_secret_iam_member" "tls" {
  count     = length(var.release.tls_secret[*])
  secret_id = var.release.tls_secret
  role      = "roles/secretmanager.secretAccessor"
  member    = "serviceAccount:${google_service_account.this.email}"
}

resource "google_secret_manager_secret_iam_member" "oidc" {
  count     = length(var.release.oidc_secret[*])
  secret_id = var.release.oidc_secret
  role      = "roles/secretmanager.secretAccessor"
  member    = "serviceAccount:${google_service_account.this.email}"
}

output "service_account" {
  value = { email = google_service_account.this.email, id = google_service_account.this.unique_id }
}

output "machines" {
  description = "What an instance needs in order to find the release."
  value = {
    boot            = { cloud = "gcp", region = var.release.region, bucket = google_storage_bucket.this.name, ssh_public_key = "" }
    service_account = google_service_account.this.email
    ssh_public_key  = var.release.ssh_public_key
  }
}
