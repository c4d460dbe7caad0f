# The private buckets from which machines fetch their release and their settings, and the service account with which they do it.
# Each region has its own, so that its machines can be changed while another region is down.

locals {
  # The key of the first region is not its name, which a `moved` block could not know.
  places = merge(
    { first = { region = var.release.region, kms_key = var.release.kms_key } },
    { for region, key in var.release.other_regions : region => { region = region, kms_key = key } },
  )
  buckets  = { for key, place in local.places : place.region => google_storage_bucket.this[key].name }
  settings = jsonencode(merge(jsondecode(var.settings), { buckets = local.buckets }))
}

# Its id is random, which makes the bucket's name unique among those of all projects.
resource "terraform_data" "suffix" {
  for_each = local.places
  input    = each.value.region
}

resource "google_storage_bucket" "this" {
  for_each                    = local.places
  name                        = "${var.release.name}-${substr(terraform_data.suffix[each.key].id, 0, 13)}"
  location                    = upper(each.value.region)
  uniform_bucket_level_access = true
  public_access_prevention    = "enforced"
  force_destroy               = true
  labels                      = var.release.tags

  soft_delete_policy {
    retention_duration_seconds = 0
  }

  dynamic "encryption" {
    for_each = each.value.kms_key[*]
    content {
      default_kms_key_name = encryption.value
    }
  }
}

# With ABANDON, replacing an object overwrites it, so it is never missing. It is deleted with the bucket.
resource "google_storage_bucket_object" "archive" {
  for_each        = var.release.path == null ? {} : local.places
  bucket          = google_storage_bucket.this[each.key].name
  name            = "tributary.tar.gz"
  source          = var.release.path
  source_md5hash  = filemd5(var.release.path)
  content_type    = "application/gzip"
  deletion_policy = "ABANDON"
}

resource "terraform_data" "settings" {
  input = sha256(local.settings)
}

resource "google_storage_bucket_object" "settings" {
  for_each        = local.places
  bucket          = google_storage_bucket.this[each.key].name
  name            = "settings.json"
  content         = local.settings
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

  # The id has the first region, which another one may have replaced.
  lifecycle {
    ignore_changes = [account_id]
  }
}

# This role can get objects, and neither list nor write them.
resource "google_storage_bucket_iam_member" "read" {
  for_each = local.places
  bucket   = google_storage_bucket.this[each.key].name
  role     = "roles/storage.legacyObjectReader"
  member   = "serviceAccount:${google_service_account.this.email}"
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
  description = "What an instance needs in order to find the release, by its region."
  value = { for region, bucket in local.buckets : region => {
    boot            = { cloud = "gcp", region = region, bucket = bucket, ssh_public_key = "" }
    service_account = google_service_account.this.email
    ssh_public_key  = var.release.ssh_public_key
  } }
}
