# The private buckets from which machines fetch their release and their settings, and the role with which they do it. Each region
# has its own, so that its machines can be changed while another region is down.

locals {
  region = var.release.region
  name   = "${var.release.name}-${local.region}"

  secrets = concat(var.release.tls_secret[*], var.release.oidc_secret[*])

  # The key of the first region is not its name, which a `moved` block could not know.
  places = merge(
    { first = { region = local.region, kms_key = var.release.kms_key } },
    { for region, key in var.release.other_regions : region => { region = region, kms_key = key } },
  )
  buckets = { for key, place in local.places : place.region => aws_s3_bucket.this[key].bucket }
}

data "aws_partition" "this" {}

resource "aws_s3_bucket" "this" {
  for_each      = local.places
  region        = each.value.region
  bucket_prefix = "${var.release.name}-"
  force_destroy = true
  tags          = var.release.tags
}

resource "aws_s3_bucket_public_access_block" "this" {
  for_each                = local.places
  region                  = each.value.region
  bucket                  = aws_s3_bucket.this[each.key].id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_object" "archive" {
  for_each    = var.release.path == null ? {} : local.places
  region      = each.value.region
  bucket      = aws_s3_bucket.this[each.key].id
  key         = "tributary.tar.gz"
  source      = var.release.path
  source_hash = var.release.sha256
  kms_key_id  = each.value.kms_key
}

resource "aws_s3_object" "settings" {
  for_each     = local.places
  region       = each.value.region
  bucket       = aws_s3_bucket.this[each.key].id
  key          = "settings.json"
  content      = jsonencode(merge(jsondecode(var.settings), { buckets = local.buckets }))
  content_type = "application/json"
  kms_key_id   = each.value.kms_key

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

  # The name has the first region, which another one may have replaced.
  lifecycle {
    ignore_changes = [name]
  }
}

resource "aws_iam_role_policy" "read" {
  name = "read-release"
  role = aws_iam_role.this.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [for bucket in aws_s3_bucket.this : { Effect = "Allow", Action = "s3:GetObject", Resource = "${bucket.arn}/*" }],
      [for secret in local.secrets : { Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = secret }],
      [for secret in local.secrets : {
        Effect    = "Allow", Action = "kms:Decrypt", Resource = "arn:${data.aws_partition.this.partition}:kms:*:*:key/*"
        Condition = { StringEquals = { "kms:EncryptionContext:SecretARN" = secret } }
      }],
      [for key in compact(values(local.places)[*].kms_key) : { Effect = "Allow", Action = "kms:Decrypt", Resource = key }],
    )
  })
}

resource "aws_iam_instance_profile" "this" {
  name = local.name
  role = aws_iam_role.this.name
  tags = var.release.tags

  # The name has the first region, which another one may have replaced.
  lifecycle {
    ignore_changes = [name]
  }
}

output "role" {
  value = { name = aws_iam_role.this.name, arn = aws_iam_role.this.arn, permissions_boundary = aws_iam_role.this.permissions_boundary }
}

output "machines" {
  description = "What an instance needs in order to find the release, by its region."
  value = { for region, bucket in local.buckets : region => {
    boot             = { cloud = "aws", region = region, bucket = bucket, ssh_public_key = join("", var.release.ssh_public_key[*]) }
    instance_profile = aws_iam_instance_profile.this.name
  } }
}
