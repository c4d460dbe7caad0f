# Release 0.1.0 had only the bucket of the first region.
moved {
  from = terraform_data.suffix
  to   = terraform_data.suffix["first"]
}

moved {
  from = google_storage_bucket.this
  to   = google_storage_bucket.this["first"]
}

moved {
  from = google_storage_bucket_object.archive[0]
  to   = google_storage_bucket_object.archive["first"]
}

moved {
  from = google_storage_bucket_object.settings
  to   = google_storage_bucket_object.settings["first"]
}

moved {
  from = google_storage_bucket_iam_member.read
  to   = google_storage_bucket_iam_member.read["first"]
}
