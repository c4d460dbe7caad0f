# The private bucket from which machines fetch their release and their settings.

# Its id is random, which makes the bucket's name unique among those of all projects.
resource "terraform_data" "suffix" {}

resource "google_storage_bucket" "this" {
  name                        = "${var.prefix}-${substr(terraform_data.suffix.id, 0, 13)}"
  location                    = upper(var.region)
  uniform_bucket_level_access = true
  public_access_prevention    = "enforced"
  force_destroy               = true
  labels                      = var.tags

  soft_delete_policy {
    retention_duration_seconds = 0
  }

  # The boot scripts name the bucket, so it stays when the edges of its region are removed.
  lifecycle {
    ignore_changes = [location]
  }
}

# With ABANDON, replacing an object overwrites it, so it is never missing. It is deleted with the bucket.
resource "google_storage_bucket_object" "archive" {
  bucket          = google_storage_bucket.this.name
  name            = "tributary.tar.gz"
  source          = var.archive
  source_md5hash  = filemd5(var.archive)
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

output "bucket" {
  value = { name = google_storage_bucket.this.name, region = lower(google_storage_bucket.this.location) }
}
