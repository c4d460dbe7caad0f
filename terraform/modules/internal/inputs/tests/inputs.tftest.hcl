variables {
  cloud   = "aws"
  role    = "edge"
  name    = "shop"
  archive = "main.tf" # any file will do
  regions = { "eu-west-1" = { count = 2 }, "us-east-1" = { count = 1, size = "large" } }
}

run "names_and_sizes" {
  assert {
    condition     = output.regions["eu-west-1"].nodes == ["edge-eu-west-1-1", "edge-eu-west-1-2"]
    error_message = "Edges are named after their region."
  }
  assert {
    condition     = output.regions["eu-west-1"].disk_gb == 30 && output.regions["us-east-1"].disk_gb == 100
    error_message = "A region's own size wins over that of the module."
  }
  assert {
    condition     = output.release == substr(filesha256("main.tf"), 0, 16)
    error_message = "Without a configuration, the release is named after the archive alone."
  }
}

run "release_with_a_configuration" {
  variables {
    config = "log: {}"
  }

  assert {
    condition     = output.release == "${substr(filesha256("main.tf"), 0, 16)}+${substr(sha256(var.config), 0, 8)}"
    error_message = "The configuration is a part of the release's name."
  }
}

run "refuses_a_missing_archive" {
  command = plan
  variables {
    archive = "missing.tar.gz"
  }

  expect_failures = [var.archive]
}

run "refuses_a_long_name" {
  command = plan
  variables {
    name = "seventeen-letters"
  }

  expect_failures = [var.name]
}

run "refuses_a_reserved_name" {
  command = plan
  variables {
    name = "internal-shop"
  }

  expect_failures = [var.name]
}

run "refuses_an_unknown_size" {
  command = plan
  variables {
    size = "huge"
  }

  expect_failures = [var.size]
}

run "refuses_bad_yaml" {
  command = plan
  variables {
    config = "log: ["
  }

  expect_failures = [var.config]
}

run "refuses_a_path_as_configuration" {
  command = plan
  variables {
    config = "edge.yaml"
  }

  expect_failures = [var.config]
}

run "refuses_a_region_of_the_other_cloud" {
  command = plan
  variables {
    regions = { "europe-west1" = { count = 2 } }
  }

  expect_failures = [var.regions]
}

run "refuses_a_region_without_edges" {
  command = plan
  variables {
    regions = { "eu-west-1" = { count = 0 } }
  }

  expect_failures = [var.regions]
}

run "refuses_an_unknown_size_of_a_region" {
  command = plan
  variables {
    regions = { "eu-west-1" = { count = 2, size = "huge" } }
  }

  expect_failures = [var.regions]
}

run "refuses_a_tiny_network" {
  command = plan
  variables {
    regions = { "eu-west-1" = { count = 2, cidr = "10.0.0.0/28" } }
  }

  expect_failures = [var.regions]
}

run "refuses_too_few_subnets" {
  command = plan
  variables {
    regions = { "eu-west-1" = { count = 2, network = { id = "vpc-1", subnets = ["subnet-1"] } } }
  }

  expect_failures = [var.regions]
}

run "refuses_a_url_as_dns_name" {
  command = plan
  variables {
    regions = { "eu-west-1" = { count = 2, dns_names = ["https://otlp.example.com"] } }
  }

  expect_failures = [var.regions]
}

run "refuses_an_address_without_a_length" {
  command = plan
  variables {
    cidrs = { allowed_cidrs = ["203.0.113.7"] }
  }

  expect_failures = [var.cidrs]
}

run "refuses_a_range_with_host_bits" {
  command = plan
  variables {
    cidrs = { allowed_cidrs = ["203.0.113.7/24"] }
  }

  expect_failures = [var.cidrs]
}

run "refuses_capitals_in_google_labels" {
  command = plan
  variables {
    cloud   = "gcp"
    regions = {}
    tags    = { Team = "shop" }
  }

  expect_failures = [var.tags]
}
