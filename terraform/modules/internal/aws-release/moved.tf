# Release 0.1.0 had only the bucket of the first region.
moved {
  from = aws_s3_bucket.this
  to   = aws_s3_bucket.this["first"]
}

moved {
  from = aws_s3_bucket_public_access_block.this
  to   = aws_s3_bucket_public_access_block.this["first"]
}

moved {
  from = aws_s3_object.archive[0]
  to   = aws_s3_object.archive["first"]
}

moved {
  from = aws_s3_object.settings
  to   = aws_s3_object.settings["first"]
}
