mock_provider "google" {
  source = "../internal/mocks/gcp"
}

variables {
  archive       = "main.tf" # any file will do
  regions       = [{ name = "europe-west1" }]
  allowed_cidrs = { office = "203.0.113.0/24" }
  config        = "backup: { interval: 1m }"

  # A test ends with `destroy`.
  deletion_protection = false
}

run "one_region" {
  assert {
    condition     = length(distinct(values(jsondecode(module.settings.json).cluster.cores)[*].location)) == 3 && jsondecode(module.settings.json).cluster.max_round_trip_ms == 100
    error_message = "The cores are in three zones."
  }
  assert {
    condition     = yamldecode(jsondecode(module.settings.json).config).backup.url == output.backup_url && yamldecode(jsondecode(module.settings.json).config).backup.interval == "1m"
    error_message = "The backup is added to the user's configuration."
  }
  assert {
    condition     = local.backup_region == "europe-west4"
    error_message = "The backup is in another region."
  }
  assert {
    condition     = google_compute_firewall.nodes["europe-west1"].source_ranges == toset(["198.51.100.2/32", "203.0.113.0/24"])
    error_message = "Only the cores and allowed_cidrs reach the cores."
  }
  assert {
    condition     = yamldecode(output.grafana_data_source).datasources[*].url == [output.query_url, output.query_url]
    error_message = "Grafana has a data source for a tenant and one for the system."
  }
}

run "port_443" {
  variables {
    open_port_443 = true
  }

  assert {
    condition     = yamldecode(jsondecode(module.settings.json).config).listen.admin_extra == "0.0.0.0:443"
    error_message = "The cores listen on port 443."
  }
  assert {
    condition     = contains(flatten(google_compute_firewall.nodes["europe-west1"].allow[*].ports), "443")
    error_message = "The firewall admits port 443."
  }
}

run "single_sign_on" {
  variables {
    config      = "oidc: { client_id: tributary }"
    oidc_secret = "projects/shop/secrets/oidc"
  }

  assert {
    condition     = yamldecode(jsondecode(module.settings.json).config).oidc == { client_id = "tributary", client_secret = "$${file:/etc/tributary/oidc-secret}" }
    error_message = "The file with the client secret is added to the user's configuration."
  }
  assert {
    condition     = jsondecode(module.settings.json).oidc_secret == var.oidc_secret && !strcontains(jsonencode(output.cluster), var.oidc_secret)
    error_message = "Only the cores learn where the client secret is."
  }
}

run "several_regions_without_a_backup" {
  variables {
    regions = [{ name = "europe-west1", machines = { count = 1 } }, { name = "us-east1", machines = { count = 2 } }]
    backup  = { enabled = false }
    config  = "edge: { window: 5s, shutdown: { delay: 40s, timeout: 30s } }"
  }

  assert {
    condition     = values(jsondecode(module.settings.json).cluster.cores)[*].location == ["europe-west1", "us-east1", "us-east1"] && jsondecode(module.settings.json).cluster.max_round_trip_ms == 250
    error_message = "Each region is one failure domain."
  }
  assert {
    condition     = yamldecode(jsondecode(module.settings.json).config) == yamldecode(var.config) && output.backup_url == null
    error_message = "The configuration is left as it is."
  }
}

run "refuses_a_continent_without_a_default_for_the_backup" {
  command   = plan
  state_key = "new"
  variables {
    regions = [{ name = "africa-south1" }]
  }

  expect_failures = [terraform_data.backup]
}
