mock_provider "google" {
  source = "../internal/mocks/gcp"
}

variables {
  archive = "main.tf" # any file will do
  regions = { "europe-west1" = {}, "us-east1" = { count = 1, dns_names = ["otlp.example.com"] } }
  cluster = {
    cloud  = "gcp"
    join   = ["192.0.2.1:7444"]
    tokens = { "europe-west1" = { id = "first" }, "us-east1" = { id = "second" } }
  }
}

run "edges" {
  assert {
    condition = { for name, machine in jsondecode(module.settings.json).machines : name => machine.tokens.id } == {
      "edge-europe-west1-1" = "first", "edge-europe-west1-2" = "first", "edge-us-east1-1" = "second"
    }
    error_message = "Each edge reads the tokens of its own region."
  }
  assert {
    condition     = length(distinct(values(module.machines["europe-west1"].machines)[*].zone)) == 2
    error_message = "The edges of a region are in different zones."
  }
  assert {
    condition     = output.otlp_endpoints["europe-west1"].grpc == "https://198.51.100.2:4317" && output.otlp_endpoints["us-east1"].http == "https://otlp.example.com:4318"
    error_message = "Clients use a region's DNS name, or else its balancer."
  }
  assert {
    condition     = output.edges["us-east1"].machines["edge-us-east1-1"].hosts == ["198.51.100.2", "otlp.example.com"]
    error_message = "An edge's certificate has the balancer and the DNS names."
  }
}

run "machines" {
  command = plan
  module {
    source = "../internal/gcp-machines"
  }
  variables {
    prefix         = "shop-edge-northamerica-northeast1"
    region         = "northamerica-northeast1"
    nodes          = ["edge-1"]
    machine_type   = "e2-standard-2"
    disk_gb        = 30
    network        = { id = "network", cidrs = ["10.0.0.0/20"], subnet = "subnet" }
    bucket         = { name = "releases", region = "us" }
    ssh_public_key = null
    ssh_cidrs      = []
    tags           = {}
  }

  assert {
    condition     = google_compute_disk.data["edge-1"].create_snapshot_before_destroy && length(google_compute_disk_resource_policy_attachment.snapshots) == 1
    error_message = "The disk has daily snapshots and a last one."
  }
  assert {
    condition     = length(google_compute_firewall.ssh) == 0 && one(google_compute_firewall.deny.deny).protocol == "all"
    error_message = "What the modules do not open is closed."
  }
  assert {
    condition     = google_storage_bucket_iam_member.read.role == "roles/storage.legacyObjectReader"
    error_message = "A machine cannot write to its bucket."
  }
}

run "balancer" {
  module {
    source = "../internal/gcp-balancer"
  }
  variables {
    name            = "shop-otlp"
    region          = "us-east1"
    network         = { id = "network", cidrs = ["10.0.0.0/20"], subnet = "subnet" }
    ports           = [4317, 4318]
    public          = false
    client_cidrs    = []
    groups          = ["projects/shop/zones/us-east1-b/instanceGroups/edges"]
    service_account = "edge@example.iam.gserviceaccount.com"
    tags            = {}
  }

  assert {
    condition     = google_compute_forwarding_rule.this.load_balancing_scheme == "INTERNAL" && google_compute_region_backend_service.this.session_affinity == "CLIENT_IP"
    error_message = "The balancer is internal, and keeps a client at its edge."
  }
  assert {
    condition     = google_compute_firewall.clients.source_ranges == toset(["10.0.0.0/20"]) && google_compute_firewall.clients.destination_ranges == toset(["198.51.100.2/32"])
    error_message = "By default only the network itself may send, and only to the balancer."
  }
}
