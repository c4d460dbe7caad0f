# The secrets are created empty and the cores fill them, so no value passes through Terraform.

locals {
  prefix    = "${var.name}-core-${local.first}"
  partition = data.aws_partition.this.partition
  account   = data.aws_caller_identity.this.account_id
  secrets   = { for name, secret in aws_secretsmanager_secret.this : name => secret.arn }
  kms_key   = var.regions[0].machines.kms_key

  edge_accounts = distinct(concat([local.account], var.edge_accounts))
  aws_accounts  = [for id in local.edge_accounts : id if can(regex("^[0-9]+$", id))]
  gcp_projects  = setsubtract(local.edge_accounts, local.aws_accounts)

  cores_policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{ Effect = "Allow", Action = ["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"], Resource = values(local.secrets) }],
      [for key in compact([local.kms_key, var.backup.kms_key]) : { Effect = "Allow", Action = ["kms:Decrypt", "kms:GenerateDataKey"], Resource = [key] }],
      local.backup_statements,
    )
  })
}

data "aws_caller_identity" "this" {}

data "aws_partition" "this" {}

resource "aws_secretsmanager_secret" "this" {
  for_each                = toset(["operator-key", "core-tokens", "edge-token"])
  region                  = local.first
  name                    = "${var.name}/${each.key}"
  kms_key_id              = local.kms_key
  recovery_window_in_days = 0
  tags                    = var.tags
}

resource "aws_iam_role_policy" "cores" {
  name   = "keep-secrets-and-backup"
  role   = module.release.role.name
  policy = local.cores_policy
}

# Edges assume this role in order to read their join token. It trusts the names that the modules for edges give their identities.
resource "aws_iam_role" "edges" {
  name                 = "${local.prefix}-edges"
  tags                 = var.tags
  permissions_boundary = var.permissions_boundary
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{
        Effect    = "Allow"
        Action    = "sts:AssumeRole"
        Principal = { AWS = [for id in local.aws_accounts : "arn:${local.partition}:iam::${id}:root"] }
        Condition = { ArnLike = { "aws:PrincipalArn" = "arn:${local.partition}:iam::*:role/${var.name}-edge-*" } }
      }],
      [for project in local.gcp_projects : {
        Effect    = "Allow"
        Action    = "sts:AssumeRoleWithWebIdentity"
        Principal = { Federated = "accounts.google.com" }
        Condition = {
          StringEquals = { "accounts.google.com:oaud" = "${var.name}-edge" }
          StringLike   = { "accounts.google.com:email" = "${var.name}-edge-*@${project}.iam.gserviceaccount.com" }
        }
      }],
    )
  })

  # The name has the first region, which another one may have replaced.
  lifecycle {
    ignore_changes = [name]
  }
}

resource "aws_iam_role_policy" "edges" {
  name = "read-join-token"
  role = aws_iam_role.edges.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{ Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = local.secrets["edge-token"] }],
      [for key in local.kms_key[*] : {
        Effect    = "Allow", Action = "kms:Decrypt", Resource = key
        Condition = { StringEquals = { "kms:EncryptionContext:SecretARN" = local.secrets["edge-token"] } }
      }],
    )
  })
}

resource "aws_iam_role" "gcp_cores" {
  count                = var.gcp_cores == null ? 0 : 1
  name                 = "${local.prefix}-gcp"
  tags                 = var.tags
  permissions_boundary = var.permissions_boundary
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRoleWithWebIdentity"
      Principal = { Federated = "accounts.google.com" }
      Condition = { StringEquals = { "accounts.google.com:sub" = var.gcp_cores.service_account, "accounts.google.com:oaud" = "${var.name}-core" } }
    }]
  })

  # The name has the first region, which another one may have replaced.
  lifecycle {
    ignore_changes = [name]
  }
}

resource "aws_iam_role_policy" "gcp_cores" {
  count  = length(aws_iam_role.gcp_cores)
  name   = "keep-secrets-and-backup"
  role   = aws_iam_role.gcp_cores[0].name
  policy = local.cores_policy
}
