# The secrets are created empty and the cores fill them, so no value passes through Terraform.

locals {
  places = merge(
    { for name in ["operator-key", "core-tokens", "edge-token"] : name => {
      id = "${var.name}-${local.first}-${name}", region = local.first, kms_key = var.regions[0].machines.kms_key
    } if local.is_first },
    { for _ in terraform_data.backup : "backup" => { id = local.backup_name, region = local.backup_region, kms_key = var.backup.kms_key } },
  )
  secrets = { for name, secret in google_secret_manager_secret.this : name => secret.id }

  # The cores destroy the earlier versions of a secret, and must not be able to destroy the backup's key.
  grants = merge(
    { for name in keys(local.places) : "read ${name}" => { id = local.secrets[name], role = "secretAccessor" } },
    { for name in keys(local.places) : "write ${name}" => { id = local.secrets[name], role = name == "backup" ? "secretVersionAdder" : "secretVersionManager" } },
    { for _ in var.restore_url[*] : "restore" => { id = local.restore.key, role = "secretAccessor" } },
  )
  aws_accounts = toset(local.is_first ? var.edge_accounts : [])
}

resource "google_secret_manager_secret" "this" {
  for_each        = local.places
  secret_id       = each.value.id
  deletion_policy = each.key == "backup" ? "ABANDON" : "DELETE"
  labels          = var.tags

  # Automatic replication is global, which the policy gcp.resourceLocations of an organisation may forbid.
  replication {
    user_managed {
      replicas {
        location = each.value.region

        dynamic "customer_managed_encryption" {
          for_each = each.value.kms_key[*]
          content {
            kms_key_name = customer_managed_encryption.value
          }
        }
      }
    }
  }
}

resource "google_secret_manager_secret_iam_member" "cores" {
  for_each  = local.grants
  secret_id = each.value.id
  role      = "roles/secretmanager.${each.value.role}"
  member    = "serviceAccount:${module.release.service_account.email}"
}

# Edges on AWS read their join token through this pool. The id of a deleted pool is blocked for 30 days, so it is random.
resource "terraform_data" "pool" {}

resource "google_iam_workload_identity_pool" "edges" {
  count                     = min(1, length(local.aws_accounts))
  workload_identity_pool_id = "edges-${substr(terraform_data.pool.id, 0, 8)}"
  display_name              = "${var.name} edges"
}

resource "google_iam_workload_identity_pool_provider" "aws" {
  for_each                           = local.aws_accounts
  workload_identity_pool_id          = google_iam_workload_identity_pool.edges[0].workload_identity_pool_id
  workload_identity_pool_provider_id = "aws-${each.key}"
  attribute_condition                = "assertion.arn.startsWith('arn:aws:sts::${each.key}:assumed-role/${var.name}-edge-')"

  aws {
    account_id = each.key
  }
}

resource "google_secret_manager_secret_iam_member" "aws_edges" {
  count     = length(google_iam_workload_identity_pool.edges)
  secret_id = local.secrets["edge-token"]
  role      = "roles/secretmanager.secretAccessor"
  member    = "principalSet://iam.googleapis.com/${google_iam_workload_identity_pool.edges[0].name}/*"
}
