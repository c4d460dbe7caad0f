mock_provider "google" {
  source = "../internal/mocks/gcp"
}

variables {
  archive       = "main.tf" # any file will do
  allowed_cidrs = ["203.0.113.0/24"]
  dns_names     = ["metrics.example.com"]
  region        = "europe-west1"
  edges = {
    "us-central1" = {
      cloud    = "gcp"
      identity = { name = "gcp-1", id = "101" }
      machines = { "edge-us-central1-1" = { address = "192.0.2.1", hosts = ["otlp.example.com"] } }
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
    condition     = toset(values(jsondecode(module.settings.json).machines)[*].location) == toset(["zone-b", "zone-c", "zone-d"])
    error_message = "The cores are in three zones that offer their machine type."
  }
  assert {
    condition     = jsondecode(module.settings.json).machines["core-1"].hosts == ["198.51.100.2", "198.51.100.2", "metrics.example.com"]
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
    condition     = toset([for rule in google_compute_firewall.nodes.allow : "${join(",", rule.ports)}/${rule.protocol}"]) == toset(["7443/udp", "7444/tcp"])
    error_message = "Only 7443/udp and 7444/tcp are open."
  }
  assert {
    condition     = google_compute_firewall.nodes.source_ranges == toset(["198.51.100.2/32", "192.0.2.1/32", "192.0.2.2/32", "203.0.113.0/24"])
    error_message = "Only the nodes and allowed_cidrs reach the cores."
  }
  assert {
    condition = alltrue([
      for region, grant in google_secret_manager_secret_iam_member.edges :
      grant.role == "roles/secretmanager.secretAccessor" && grant.secret_id == google_secret_manager_secret.this["edge-tokens-${region}"].id
    ])
    error_message = "An edge can only read, and only the secret of its region."
  }
}

run "shared_vpc" {
  command   = plan
  state_key = "shared"
  variables {
    network = { id = "projects/host/global/networks/main", subnets = ["projects/host/regions/europe-west1/subnetworks/main"] }
  }

  override_data {
    target = module.network.data.google_compute_subnetwork.existing[0]
    values = { ip_cidr_range = "10.0.0.0/20", secondary_ip_range = [{ range_name = "pods", ip_cidr_range = "10.4.0.0/14" }] }
  }

  assert {
    condition     = google_compute_firewall.nodes.project == "host"
    error_message = "Firewall rules belong to the project of the network."
  }
  assert {
    condition     = toset(module.network.network.cidrs) == toset(["10.0.0.0/20", "10.4.0.0/14"])
    error_message = "Pods in a secondary range belong to the network."
  }
}

run "refuses_a_public_query_port_without_clients" {
  command = plan
  variables {
    query_public = true
  }

  expect_failures = [var.query_public]
}

run "refuses_edges_on_aws" {
  command = plan
  variables {
    edges = {
      "us-east-1" = {
        cloud    = "aws"
        identity = { name = "aws-1", id = "101" }
        machines = { "edge-us-east-1-1" = { address = "192.0.2.1", hosts = ["otlp.example.com"] } }
      }
    }
  }

  expect_failures = [var.edges]
}
