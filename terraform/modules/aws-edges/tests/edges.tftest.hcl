mock_provider "aws" {
  source = "../internal/mocks/aws"
}

variables {
  archive   = "main.tf" # any file will do
  region    = "eu-west-1"
  dns_names = ["otlp.example.com"]
  cluster = {
    name       = "shop", cloud = "aws", join = ["192.0.2.1:7444"], private_cidrs = []
    edge_token = "secret", edge_access = "role", edge_accounts = ["123456789012", "example"]
  }
}

run "edges" {
  variables {
    permissions_boundary = "arn:aws:iam::123456789012:policy/boundary"
  }

  assert {
    condition     = module.release.role.permissions_boundary == var.permissions_boundary
    error_message = "The role has the permissions boundary."
  }
  assert {
    condition     = length(distinct(values(jsondecode(module.settings.json).machines)[*].zone)) == 2
    error_message = "The edges are in different zones."
  }
  assert {
    condition     = jsondecode(module.settings.json).machines["edge-eu-west-1-1"].hosts == ["balancer.example.com", "otlp.example.com"]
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
    condition     = yamldecode(jsondecode(module.settings.json).config).memory == "90%"
    error_message = "An edge may use the memory of its machine."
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
