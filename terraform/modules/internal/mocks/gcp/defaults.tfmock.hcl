# For `terraform test`: the values that the modules compute with, or whose form the provider checks.

mock_data "google_compute_zones" {
  defaults = { names = ["zone-ai1a", "zone-b", "zone-c", "zone-d"], project = "example" }
}

mock_resource "google_compute_address" {
  defaults = { address = "198.51.100.2" }
}

mock_resource "google_service_account" {
  defaults = { email = "mock@example.iam.gserviceaccount.com", unique_id = "1234567890" }
}
