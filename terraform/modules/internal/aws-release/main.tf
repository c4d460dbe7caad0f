# The private bucket from which machines fetch their release and their settings, and the role with which they do it.

locals {
  region = var.release.region
  name   = "${var.release.name}-${local.region}"

  secrets = concat(var.release.tls_secret[*], var.release.oidc_secret[*])
}

data "aws_partition" "this" {}

resource "aws_s3_bucket" "this" {
  region        = local.region
  bucket_prefix = "${var.release.name}-"
  force_destroy = true
  tags          = var.release.tags
}

resource "aws_s3_bucket_public_access_block" "this" {
  region                  = local.region
  bucket                  = aws_s3_bucket.this.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_object" "archive" {
  count       = length(var.release.path[*])
  region      = local.region
  bucket      = aws_s3_bucket.this.id
  key         = "tributary.tar.gz"
  source      = var.release.path
  source_hash = var.release.sha256
  kms_key_id  = var.release.kms_key
}

resource "aws_s3_object" "settings" {
  region       = local.region
  bucket       = aws_s3_bucket.this.id
  key          = "settings.json"
  content      = var.settings
  content_type = "application/json"
  kms_key_id   = var.release.kms_key

  # A machine that sees a new SHA-256 must find the archive that has it.
  depends_on = [aws_s3_object.archive]
}

resource "aws_iam_role" "this" {
  name                 = local.name
  tags                 = var.release.tags
  permissions_boundary = var.permissions_boundary
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "read" {
  name = "read-release"
  role = aws_iam_role.this.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{ Effect = "Allow", Action = "s3:GetObject", Resource = "${aws_s3_bucket.this.arn}/*" }],
      [for secret in local.secrets : { Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = secret }],
      [for secret in local.secrets : {
        Effect    = "Allow", Action = "kms:Decrypt", Resource = "arn:${data.aws_partition.this.partition}:kms:*:*:key/*"
        Condition = { StringEquals = { "kms:EncryptionContext:SecretARN" = secret } }
      }],
      [for key in var.release.kms_key[*] : { Effect = "Allow", Action = "kms:Decrypt", Resource = key }],
    )
  })
}

resource "aws_iam_instance_profile" "this" {
  name = local.name
  role = aws_iam_role.this.name
  tags = var.release.tags
}

output "role" {
  value = { name = aws_iam_role.this.name, arn = aws_iam_role.this.arn, permissions_boundary = aws_iam_role.this.permissions_boundary }
}

output "machines" {
  description = "What an instance needs in order to find the release."
  value = {
    boot             = { cloud = "aws", region = local.region, bucket = aws_s3_bucket.this.bucket, ssh_public_key = join("", var.release.ssh_public_key[*]) }
    instance_profile = aws_iam_instance_profile.this.name
  }
}
