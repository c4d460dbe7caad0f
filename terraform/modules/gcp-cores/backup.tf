# The bucket of the backup. The secret with its encryption key has the same name, and both stay after a destroy.

locals {
  backup_regions = {
    europe    = ["europe-west4", "europe-west1"], us = ["us-central1", "us-east1"], asia = ["asia-southeast1", "asia-northeast1"]
    australia = ["australia-southeast1", "australia-southeast2"], northamerica = ["northamerica-northeast1", "northamerica-northeast2"]
  }
  backup_region = try(coalesce(var.backup.region), [for region in local.backup_regions[split("-", local.first)[0]] : region if region != local.first][0], null)
  backup_name   = one([for suffix in terraform_data.backup : "${var.name}-backup-${substr(suffix.id, 0, 8)}"])
  backup        = one([for bucket in google_storage_bucket.backup : { url = "gs://${bucket.name}", key = local.secrets["backup"] }])
  restore = one([for url in var.restore_url[*] : {
    url         = url
    key         = "projects/${module.region[local.first].project}/secrets/${basename(url)}"
    until       = var.restore_until
    accept_loss = var.restore_accept_loss
  }])
}

# Its id is random. So each cluster has a bucket of its own, and a restore never changes the data of the backup that it reads.
resource "terraform_data" "backup" {
  count            = local.is_first && var.backup.enabled ? 1 : 0
  triggers_replace = local.backup_region

  lifecycle {
    precondition {
      condition     = local.backup_region != null
      error_message = "There is no default for the backup of cores in ${local.first}. Choose another region in backup.region."
    }
    precondition {
      condition     = var.backup.kms_key == null || var.backup.region != null
      error_message = "With backup.kms_key, also set backup.region to the region of that key."
    }
  }
}

resource "google_storage_bucket" "backup" {
  count                       = length(terraform_data.backup)
  name                        = local.backup_name
  location                    = upper(local.backup_region)
  uniform_bucket_level_access = true
  public_access_prevention    = "enforced"
  deletion_policy             = "ABANDON"
  labels                      = var.tags

  versioning {
    enabled = true
  }

  lifecycle_rule {
    condition {
      days_since_noncurrent_time = 7
    }
    action {
      type = "Delete"
    }
  }

  # The cores can delete earlier versions too. These can then be brought back for a week.
  soft_delete_policy {
    retention_duration_seconds = 7 * 24 * 3600
  }

  dynamic "encryption" {
    for_each = var.backup.kms_key[*]
    content {
      default_kms_key_name = encryption.value
    }
  }
}

resource "google_storage_bucket_iam_member" "backup" {
  for_each = merge({ for bucket in google_storage_bucket.backup : "objectUser" => bucket.name }, { for url in var.restore_url[*] : "objectViewer" => basename(url) })
  bucket   = each.value
  role     = "roles/storage.${each.key}"
  member   = "serviceAccount:${module.release.service_account.email}"
}

# A restore records itself in its source, so that a second one gets another generation.
resource "google_storage_bucket_iam_member" "restore_record" {
  for_each = toset([for url in var.restore_url[*] : basename(url)])
  bucket   = each.key
  role     = "roles/storage.objectCreator"
  member   = "serviceAccount:${module.release.service_account.email}"

  condition {
    title      = "Records of restores"
    expression = "resource.name.startsWith(\"projects/_/buckets/${each.key}/objects/restores/\")"
  }
}
