variables {
  cloud    = "aws"
  role     = "edge"
  name     = "shop"
  archive  = "main.tf" # any file will do
  machines = { count = 2, size = "small", instance_type = null, disk_gb = null, kms_key = null, image = null }
  network  = { cidr = null, id = null, subnets = [], private = false }
}

run "names_and_sizes" {
  variables {
    regions = [
      { name = "eu-west-1", machines = var.machines, network = var.network },
      { name = "us-east-1", machines = merge(var.machines, { size = "large", instance_type = "r7i.large" }), network = var.network },
    ]
  }

  assert {
    condition     = output.regions["eu-west-1"].nodes == ["edge-eu-west-1-1", "edge-eu-west-1-2"]
    error_message = "Edges are named after their region."
  }
  assert {
    condition     = [for region in output.regions : [region.instance_type, region.disk_gb]] == [["c6i.large", 30], ["r7i.large", 100]]
    error_message = "The size gives the defaults, and an instance type wins over it."
  }
}

run "archive_for_arm64_at_a_url" {
  variables {
    regions        = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    archive        = "https://example.com/tributary-0.1.0-aarch64.tar.gz"
    archive_sha256 = sha256("archive")
  }

  assert {
    condition     = output.regions["eu-west-1"].instance_type == "c7g.large" && output.release.path == null
    error_message = "The archive determines the architecture, and is not uploaded."
  }
}

run "refuses_a_missing_archive" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    archive = "missing.tar.gz"
  }

  expect_failures = [var.archive]
}

run "refuses_a_url_without_a_hash" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    archive = "https://example.com/tributary.tar.gz"
  }

  expect_failures = [var.archive_sha256]
}

run "refuses_a_long_name" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    name    = "seventeen-letters"
  }

  expect_failures = [var.name]
}

run "refuses_a_path_as_configuration" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    config  = "edge.yaml"
  }

  expect_failures = [var.config]
}

run "refuses_a_region_of_the_other_cloud" {
  command = plan
  variables {
    regions = [{ name = "us-east1", machines = var.machines, network = var.network }]
  }

  expect_failures = [var.regions]
}

run "refuses_a_region_without_machines" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = merge(var.machines, { count = 0 }), network = var.network }]
  }

  expect_failures = [var.regions]
}

run "refuses_a_new_private_network" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = merge(var.network, { private = true }) }]
  }

  expect_failures = [var.regions]
}

run "refuses_a_public_balancer_without_clients" {
  command = plan
  variables {
    regions = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    public  = true
  }

  expect_failures = [var.public]
}

run "refuses_a_range_with_host_bits" {
  command = plan
  variables {
    regions      = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    client_cidrs = { office = "203.0.113.7/24" }
  }

  expect_failures = [var.client_cidrs]
}

run "refuses_a_url_as_dns_name" {
  command = plan
  variables {
    regions   = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    dns_names = ["https://otlp.example.com"]
  }

  expect_failures = [var.dns_names]
}

run "refuses_the_client_secret_itself" {
  command = plan
  variables {
    regions     = [{ name = "eu-west-1", machines = var.machines, network = var.network }]
    oidc_secret = "hunter2"
  }

  expect_failures = [var.oidc_secret]
}

run "refuses_a_region_in_china" {
  command = plan
  variables {
    regions = [{ name = "cn-north-1", machines = var.machines, network = var.network }]
  }

  expect_failures = [var.regions]
}

run "refuses_govcloud_without_an_image" {
  command = plan
  variables {
    regions = [{ name = "us-gov-west-1", machines = var.machines, network = var.network }]
  }

  expect_failures = [var.regions]
}
