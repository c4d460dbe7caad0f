mock_provider "aws" {
  source = "../../modules/internal/mocks/aws"
}

override_resource {
  target = module.edges["eu-central-1"].module.region.aws_eip.this["edge-eu-central-1-2"]
  values = { public_ip = "198.51.100.2" }
}

variables {
  archive       = "main.tf" # any file will do
  allowed_cidrs = { office = "203.0.113.0/24" }

  # A test ends with `destroy`.
  deletion_protection = false
}

run "one_apply_creates_cores_and_edges" {
  assert {
    condition     = keys(output.otlp_endpoints) == ["eu-central-1"] && length(output.admin_addresses) == 3
    error_message = "There are three cores, and edges in one region."
  }
}
