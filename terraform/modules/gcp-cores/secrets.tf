# The secrets are created empty and the cores fill them, so no value passes through Terraform.

locals {
  secret_names = concat(["operator-key", "core-tokens"], [for region in keys(var.edges) : "edge-tokens-${region}"])
  secrets      = { for name, secret in google_secret_manager_secret.this : name => { cloud = "gcp", id = secret.id } }
  edge_tokens  = { for region in keys(var.edges) : region => local.secrets["edge-tokens-${region}"] }

  operator_key      = google_secret_manager_secret.this["operator-key"]
  read_operator_key = "gcloud secrets versions access latest --project ${local.operator_key.project} --secret ${local.operator_key.secret_id}"
}

resource "google_secret_manager_secret" "this" {
  for_each  = toset(local.secret_names)
  secret_id = "${var.name}-${each.key}"
  labels    = var.tags

  # Automatic replication is global, which the policy gcp.resourceLocations of an organisation may forbid.
  replication {
    user_managed {
      replicas {
        location = var.region
      }
    }
  }
}

# The second role adds versions and destroys earlier ones.
resource "google_secret_manager_secret_iam_member" "cores" {
  for_each  = { for pair in setproduct(local.secret_names, ["secretAccessor", "secretVersionManager"]) : join(" ", pair) => pair }
  secret_id = local.secrets[each.value[0]].id
  role      = "roles/secretmanager.${each.value[1]}"
  member    = "serviceAccount:${module.machines.identity.name}"
}

resource "google_secret_manager_secret_iam_member" "edges" {
  for_each  = var.edges
  secret_id = local.edge_tokens[each.key].id
  role      = "roles/secretmanager.secretAccessor"
  member    = "serviceAccount:${each.value.identity.name}"
}
