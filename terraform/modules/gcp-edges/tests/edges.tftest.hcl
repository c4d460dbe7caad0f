mock_provider "google" {
  source = "../internal/mocks/gcp"
}

variables {
  archive   = "main.tf" # any file will do
  region    = "europe-west1"
  dns_names = ["otlp.example.com"]
  cluster = {
    name       = "shop", cloud = "aws", join = ["192.0.2.1:7444"], private_cidrs = []
    edge_token = "secret", edge_access = "role", edge_accounts = ["123456789012", "example"]
  }
}

run "edges" {
  assert {
    condition     = length(distinct(values(jsondecode(module.settings.json).machines)[*].zone)) == 2
    error_message = "The edges are in different zones."
  }
  assert {
    condition     = jsondecode(module.settings.json).machines["edge-europe-west1-1"].hosts == ["198.51.100.2", "otlp.example.com"]
    error_message = "An edge's certificate has the balancer and the DNS names."
  }
  assert {
    condition     = output.otlp_endpoints.grpc == "https://otlp.example.com:4317"
    error_message = "Clients use the DNS name."
  }
  assert {
    condition     = output.release == "${substr(filesha256(var.archive), 0, 16)}+${substr(sha256(jsondecode(module.settings.json).config), 0, 8)}"
    error_message = "The release is named after the archive and the configuration that the machines install."
  }
  assert {
    condition     = yamldecode(jsondecode(module.settings.json).config).edge.shutdown.delay == "20s"
    error_message = "A stopping edge waits for its load balancer."
  }
}

run "refuses_cores_that_do_not_trust_it" {
  command = plan
  variables {
    cluster = merge(var.cluster, { edge_accounts = [] })
  }

  expect_failures = [terraform_data.is_trusted]
}
