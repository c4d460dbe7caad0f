mock_provider "google" {
  source = "../../modules/internal/mocks/gcp"
}

variables {
  archive       = "main.tf" # any file will do
  allowed_cidrs = ["203.0.113.0/24"]
  project       = "example"
}

run "cores_and_edges_know_each_other" {
  assert {
    condition     = toset(keys(output.otlp_endpoints)) == toset(["us-central1"]) && toset(keys(module.cores.cluster.tokens)) == toset(["us-central1"])
    error_message = "Each region has an OTLP address and a secret for its tokens."
  }
  assert {
    condition     = endswith(output.upgrade_status, "--cores ${substr(filesha256(var.archive), 0, 16)} --edges ${substr(filesha256(var.archive), 0, 16)}")
    error_message = "The command waits for this archive."
  }
}
