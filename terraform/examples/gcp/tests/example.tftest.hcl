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

run "one_apply_creates_cores_and_edges" {
  assert {
    condition     = keys(output.otlp_endpoints) == ["us-central1"] && length(output.admin_addresses) == 3
    error_message = "There are three cores, and edges in one region."
  }
}
