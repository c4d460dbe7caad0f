# The edges read their join token from the cores' secret store: through a role if the cores are on AWS, and otherwise through
# a workload identity pool.
locals {
  on_aws = var.cluster.cloud == "aws"
  access = local.on_aws ? { role_arn = var.cluster.edge_access } : { audience = "//iam.googleapis.com/${var.cluster.edge_access}/providers/aws-${data.aws_caller_identity.this.account_id}" }
}

data "aws_caller_identity" "this" {}

resource "aws_iam_role_policy" "token" {
  count = local.on_aws ? 1 : 0
  name  = "read-join-token"
  role  = module.release.role.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Resource = var.cluster.edge_access }]
  })
}

resource "terraform_data" "is_trusted" {
  lifecycle {
    precondition {
      condition     = contains(var.cluster.edge_accounts, data.aws_caller_identity.this.account_id)
      error_message = "The cores do not trust the account ${data.aws_caller_identity.this.account_id}. Add it to their edge_accounts, apply, and pass their new output `cluster`."
    }
  }
}
