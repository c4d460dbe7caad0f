mock_provider "aws" {
  source = "../../modules/internal/mocks/aws"
}

mock_provider "google" {
  source = "../../modules/internal/mocks/gcp"
}

variables {
  archive       = "main.tf" # any file will do
  allowed_cidrs = { office = "203.0.113.0/24" }
  project       = "example"

  # A test ends with `destroy`.
  deletion_protection = false
}

run "cores_of_both_clouds_are_one_cluster" {
  assert {
    condition     = length(output.cluster.join) == 3 && module.gcp_cores.release == output.release && module.gcp_cores.backup_url == output.backup_url
    error_message = "All cores know each other, and have the same configuration."
  }
}
