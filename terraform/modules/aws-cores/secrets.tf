# The secrets are created empty and the cores fill them, so no value passes through Terraform.

locals {
  secret_names = concat(["operator-key", "core-tokens"], [for region in keys(var.edges) : "edge-tokens-${region}"])
  secrets      = { for name, secret in aws_secretsmanager_secret.this : name => { cloud = "aws", region = var.region, id = secret.arn } }
  edge_tokens  = { for region in keys(var.edges) : region => local.secrets["edge-tokens-${region}"] }

  google_edges = { for region, group in var.edges : region => group if group.cloud == "gcp" }
  audiences    = { for region in keys(local.google_edges) : region => "${var.name}-edge-${region}" }
  tokens_for_edges = merge(local.edge_tokens, {
    for region, role in aws_iam_role.google_edges :
    region => merge(local.edge_tokens[region], { role_arn = role.arn, audience = local.audiences[region] })
  })

  read_operator_key = "aws secretsmanager get-secret-value --region ${var.region} --secret-id ${local.secrets["operator-key"].id} --query SecretString --output text"
}

resource "aws_secretsmanager_secret" "this" {
  for_each                = toset(local.secret_names)
  region                  = var.region
  name                    = "${var.name}/${each.key}"
  recovery_window_in_days = 0
  tags                    = var.tags
}

resource "aws_iam_role_policy" "cores" {
  name = "keep-secrets"
  role = module.machines.identity.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect   = "Allow"
      Action   = ["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"]
      Resource = [for secret in local.secrets : secret.id]
    }]
  })
}

resource "aws_iam_role_policy" "edges" {
  for_each = var.edges
  name     = "read-tokens"
  role     = each.value.cloud == "gcp" ? aws_iam_role.google_edges[each.key].name : each.value.identity.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = local.edge_tokens[each.key].id }]
  })
}

resource "aws_iam_role" "google_edges" {
  for_each = local.google_edges
  name     = "${var.name}-edge-${each.key}"
  tags     = var.tags
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRoleWithWebIdentity"
      Principal = { Federated = "accounts.google.com" }

      # AWS compares "aud" with the token's claim azp, which is the service account, and "oaud" with the token's audience.
      Condition = {
        StringEquals = {
          "accounts.google.com:sub"  = each.value.identity.id
          "accounts.google.com:aud"  = each.value.identity.id
          "accounts.google.com:oaud" = local.audiences[each.key]
        }
      }
    }]
  })
}
