mock_provider "aws" {
  source = "../internal/mocks/aws"
}

variables {
  archive       = "main.tf" # any file will do
  allowed_cidrs = ["203.0.113.0/24"]
  dns_names     = ["metrics.example.com"]
  region        = "eu-west-1"
  edges = {
    "us-east-1" = {
      cloud    = "aws"
      identity = { name = "aws-1", id = "101" }
      machines = { "edge-us-east-1-1" = { address = "192.0.2.1", hosts = ["otlp.example.com"] } }
    }
    "us-east1" = {
      cloud    = "gcp"
      identity = { name = "gcp-2", id = "102" }
      machines = { "edge-us-east1-1" = { address = "192.0.2.2", hosts = ["otlp.example.com"] } }
    }
  }
}

run "cores" {
  assert {
    condition     = toset(values(jsondecode(module.settings.json).machines)[*].location) == toset(["zone-a", "zone-c", "zone-d"])
    error_message = "The cores are in three zones that offer their machine type."
  }
  assert {
    condition     = jsondecode(module.settings.json).machines["core-1"].hosts == ["198.51.100.1", "balancer.example.com", "metrics.example.com"]
    error_message = "A core's hosts are its public address, the balancer and the DNS names."
  }
  assert {
    condition     = jsondecode(module.settings.json).token_secrets[*].role == ["core", "edge", "edge"]
    error_message = "The cores and each region have a secret for their tokens."
  }
  assert {
    condition     = yamldecode(output.grafana_data_source).datasources[0].url == "https://metrics.example.com:9090"
    error_message = "Grafana asks the cores by their DNS name."
  }
  assert {
    condition     = jsondecode(module.settings.json).machines["core-1"].disk == "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol0123"
    error_message = "The disk's path has the volume's id without the dash."
  }
  assert {
    condition     = toset([for rule in aws_vpc_security_group_ingress_rule.nodes : "${rule.from_port}-${rule.to_port}/${rule.ip_protocol}"]) == toset(["7443-7443/udp", "7444-7444/tcp"])
    error_message = "Only 7443/udp and 7444/tcp are open."
  }
  assert {
    condition     = toset(values(aws_vpc_security_group_ingress_rule.nodes)[*].cidr_ipv4) == toset(["198.51.100.1/32", "192.0.2.1/32", "192.0.2.2/32", "203.0.113.0/24"])
    error_message = "Only the nodes and allowed_cidrs reach the cores."
  }
  assert {
    condition = alltrue([
      for region, grant in aws_iam_role_policy.edges : jsondecode(grant.policy).Statement == [
        { Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = aws_secretsmanager_secret.this["edge-tokens-${region}"].arn }
      ]
    ])
    error_message = "An edge can only read, and only the secret of its region."
  }
  assert {
    condition = jsondecode(aws_iam_role.google_edges["us-east1"].assume_role_policy).Statement[0].Condition.StringEquals == {
      "accounts.google.com:sub"  = "102"
      "accounts.google.com:aud"  = "102"
      "accounts.google.com:oaud" = output.cluster.tokens["us-east1"].audience
    }
    error_message = "The role trusts one service account and one audience."
  }
  assert {
    condition     = !can(output.cluster.tokens["us-east-1"].role_arn)
    error_message = "Edges on AWS need no second role."
  }
}

run "refuses_a_public_query_port_without_clients" {
  command = plan
  variables {
    query_public = true
  }

  expect_failures = [var.query_public]
}
