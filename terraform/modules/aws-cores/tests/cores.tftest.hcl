mock_provider "aws" {
  source = "../internal/mocks/aws"
}

variables {
  archive       = "main.tf" # any file will do
  regions       = [{ name = "eu-west-1" }]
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
    condition     = local.backup_region == "eu-central-1"
    error_message = "The backup is in another region."
  }
  assert {
    condition     = toset(values(aws_vpc_security_group_ingress_rule.nodes)[*].cidr_ipv4) == toset(["198.51.100.1/32", "203.0.113.0/24"])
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
    condition     = contains(values(aws_vpc_security_group_ingress_rule.nodes)[*].from_port, 443)
    error_message = "The firewall admits port 443."
  }
}

run "single_sign_on" {
  variables {
    config      = "oidc: { client_id: tributary }"
    oidc_secret = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:oidc-a1b2c3"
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
    regions = [{ name = "eu-west-1", machines = { count = 1 } }, { name = "us-east-1", machines = { count = 2 } }]
    backup  = { enabled = false }
    config  = "edge: { window: 5s, shutdown: { delay: 40s, timeout: 30s } }"
  }

  assert {
    condition     = values(jsondecode(module.settings.json).cluster.cores)[*].location == ["eu-west-1", "us-east-1", "us-east-1"] && jsondecode(module.settings.json).cluster.max_round_trip_ms == 250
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
    regions = [{ name = "sa-east-1" }]
  }

  expect_failures = [terraform_data.backup]
}

run "govcloud_with_a_permissions_boundary" {
  state_key = "govcloud"
  variables {
    regions              = [{ name = "us-gov-west-1", machines = { image = "ami-1", kms_key = "arn:aws-us-gov:kms:us-gov-west-1:123456789012:key/1" } }]
    tls_secret           = "arn:aws-us-gov:secretsmanager:us-gov-west-1:123456789012:secret:tls-a1b2c3"
    restore_url          = "s3://tributary-backup-0123abcd?region=us-gov-east-1"
    permissions_boundary = "arn:aws-us-gov:iam::123456789012:policy/boundary"
  }
  override_data {
    target = data.aws_partition.this
    values = { partition = "aws-us-gov" }
  }

  assert {
    condition     = toset(regexall("arn:[^:]*", "${aws_iam_role_policy.cores.policy} ${aws_iam_role.edges.assume_role_policy}")) == toset(["arn:aws-us-gov"])
    error_message = "All ARNs have the partition of the provider."
  }
  assert {
    condition     = local.backup_region == "us-gov-east-1"
    error_message = "The backup stays in the partition."
  }
  assert {
    condition     = alltrue([for role in [module.release.role, aws_iam_role.edges] : role.permissions_boundary == var.permissions_boundary])
    error_message = "The roles have the permissions boundary."
  }
}
