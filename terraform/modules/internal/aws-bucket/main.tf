# The private bucket from which machines fetch their release and their settings.

resource "aws_s3_bucket" "this" {
  region        = var.region
  bucket_prefix = "${var.prefix}-"
  force_destroy = true
  tags          = var.tags
}

resource "aws_s3_bucket_public_access_block" "this" {
  region                  = var.region
  bucket                  = aws_s3_bucket.this.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_object" "archive" {
  region      = var.region
  bucket      = aws_s3_bucket.this.id
  key         = "tributary.tar.gz"
  source      = var.archive
  source_hash = filesha256(var.archive)
}

resource "aws_s3_object" "settings" {
  region       = var.region
  bucket       = aws_s3_bucket.this.id
  key          = "settings.json"
  content      = var.settings
  content_type = "application/json"

  # A machine that sees a new SHA-256 must find the archive that has it.
  depends_on = [aws_s3_object.archive]
}

output "bucket" {
  value = { name = aws_s3_bucket.this.bucket, region = aws_s3_bucket.this.region }
}
