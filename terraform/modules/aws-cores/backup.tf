# The bucket of the backup, and the secret with its encryption key. Both have the same name, and stay after a destroy.

locals {
  backup_regions = {
    eu = ["eu-central-1", "eu-west-1"], us = ["us-east-2", "us-west-2"]
    ap = ["ap-southeast-1", "ap-northeast-1"], us-gov = ["us-gov-east-1", "us-gov-west-1"]
  }
  backup_region = try(coalesce(var.backup.region), [for region in local.backup_regions[regex("^us-gov|^[a-z]+", local.first)] : region if region != local.first][0], null)
  backup_name   = one([for suffix in terraform_data.backup : "${var.name}-backup-${substr(suffix.id, 0, 8)}"])

  # An ARN without the six random characters at its end names a secret too.
  backup = one([for stack in aws_cloudformation_stack.backup : {
    url = "s3://${stack.name}?region=${stack.region}"
    key = "arn:${local.partition}:secretsmanager:${stack.region}:${local.account}:secret:${stack.name}"
  }])
  restored = [for url in var.restore_url[*] : regex("^s3://(?P<name>.*)\\?region=(?P<region>.*)$", url)]
  restore = one([for old in local.restored : {
    url         = var.restore_url
    key         = "arn:${local.partition}:secretsmanager:${old.region}:${local.account}:secret:${old.name}"
    until       = var.restore_until
    accept_loss = var.restore_accept_loss
  }])

  # The cores cannot delete the earlier versions of an object.
  backup_statements = concat(
    [for stack in aws_cloudformation_stack.backup : {
      Effect   = "Allow"
      Action   = ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload", "secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"]
      Resource = ["arn:${local.partition}:s3:::${stack.name}", "arn:${local.partition}:s3:::${stack.name}/*", "${local.backup.key}*"]
    }],
    [for old in local.restored : {
      Effect   = "Allow"
      Action   = ["s3:ListBucket", "s3:GetObject", "secretsmanager:GetSecretValue"]
      Resource = ["arn:${local.partition}:s3:::${old.name}", "arn:${local.partition}:s3:::${old.name}/*", "${local.restore.key}*"]
    }],
    # A restore records itself in its source, so that a second one gets another generation.
    [for old in local.restored : {
      Effect   = "Allow"
      Action   = ["s3:PutObject"]
      Resource = ["arn:${local.partition}:s3:::${old.name}/restores/*"]
    }],
    [for old in local.restored : {
      Effect    = "Allow", Action = ["kms:Decrypt", "kms:GenerateDataKey"], Resource = ["arn:${local.partition}:kms:${old.region}:*:key/*"]
      Condition = { StringEquals = { "kms:ViaService" = [for service in ["s3", "secretsmanager"] : "${service}.${old.region}.amazonaws.com"] } }
    }],
  )
}

# Its id is random. So each cluster has a bucket of its own, and a restore never changes the data of the backup that it reads.
resource "terraform_data" "backup" {
  count            = var.backup.enabled ? 1 : 0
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

# The provider's resources for buckets and secrets cannot be kept at a destroy, and those of CloudFormation can.
resource "aws_cloudformation_stack" "backup" {
  count  = length(terraform_data.backup)
  region = local.backup_region
  name   = local.backup_name
  tags   = var.tags
  template_body = jsonencode({
    Resources = {
      Key = {
        Type           = "AWS::SecretsManager::Secret"
        DeletionPolicy = "RetainExceptOnCreate"
        Properties     = merge({ Name = local.backup_name }, [for key in var.backup.kms_key[*] : { KmsKeyId = key }]...)
      }
      Bucket = {
        Type           = "AWS::S3::Bucket"
        DeletionPolicy = "RetainExceptOnCreate"
        Properties = merge({
          BucketName                     = local.backup_name
          VersioningConfiguration        = { Status = "Enabled" }
          PublicAccessBlockConfiguration = { BlockPublicAcls = true, BlockPublicPolicy = true, IgnorePublicAcls = true, RestrictPublicBuckets = true }
          LifecycleConfiguration = { Rules = [{
            Status                         = "Enabled"
            NoncurrentVersionExpiration    = { NoncurrentDays = 14 }
            ExpiredObjectDeleteMarker      = true
            AbortIncompleteMultipartUpload = { DaysAfterInitiation = 1 }
          }] }
          }, [for key in var.backup.kms_key[*] : {
            BucketEncryption = { ServerSideEncryptionConfiguration = [{ BucketKeyEnabled = true, ServerSideEncryptionByDefault = { SSEAlgorithm = "aws:kms", KMSMasterKeyID = key } }] }
        }]...)
      }
    }
  })
}
