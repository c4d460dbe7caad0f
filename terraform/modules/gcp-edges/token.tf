# The edges read their join token from the cores' secret store: through a role if the cores are on AWS, and otherwise directly.
locals {
  on_aws = var.cluster.cloud == "aws"
  access = local.on_aws ? { role_arn = var.cluster.edge_access, audience = "${var.cluster.name}-edge" } : {}
}

resource "google_secret_manager_secret_iam_member" "token" {
  count     = local.on_aws ? 0 : 1
  secret_id = var.cluster.edge_token
  role      = "roles/secretmanager.secretAccessor"
  member    = "serviceAccount:${module.release.service_account.email}"
}

resource "terraform_data" "is_trusted" {
  lifecycle {
    precondition {
      condition     = !local.on_aws || contains(var.cluster.edge_accounts, module.region.project)
      error_message = "The cores do not trust the project ${module.region.project}. Add it to their edge_accounts, apply, and pass their new output `cluster`."
    }
  }
}
