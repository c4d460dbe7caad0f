mock_provider "aws" {
  source = "../internal/mocks/aws"
}

variables {
  archive = "main.tf" # any file will do
  regions = { "eu-west-1" = {}, "us-east-1" = { count = 1, dns_names = ["otlp.example.com"] } }
  cluster = {
    cloud  = "aws"
    join   = ["192.0.2.1:7444"]
    tokens = { "eu-west-1" = { id = "first" }, "us-east-1" = { id = "second" } }
  }
}

run "edges" {
  assert {
    condition = { for name, machine in jsondecode(module.settings.json).machines : name => machine.tokens.id } == {
      "edge-eu-west-1-1" = "first", "edge-eu-west-1-2" = "first", "edge-us-east-1-1" = "second"
    }
    error_message = "Each edge reads the tokens of its own region."
  }
  assert {
    condition     = length(distinct(values(module.machines["eu-west-1"].machines)[*].zone)) == 2
    error_message = "The edges of a region are in different zones."
  }
  assert {
    condition     = output.otlp_endpoints["eu-west-1"].grpc == "https://balancer.example.com:4317" && output.otlp_endpoints["us-east-1"].http == "https://otlp.example.com:4318"
    error_message = "Clients use a region's DNS name, or else its balancer."
  }
  assert {
    condition     = output.edges["us-east-1"].machines["edge-us-east-1-1"].hosts == ["balancer.example.com", "otlp.example.com"]
    error_message = "An edge's certificate has the balancer and the DNS names."
  }
}

run "refuses_cores_on_google_cloud" {
  command = plan
  variables {
    cluster = { cloud = "gcp", join = [], tokens = {} }
  }

  expect_failures = [var.cluster]
}

run "machines" {
  command = plan
  module {
    source = "../internal/aws-machines"
  }
  variables {
    prefix         = "shop-edge-eu-west-1"
    region         = "eu-west-1"
    nodes          = ["edge-1"]
    machine_type   = "c6i.large"
    disk_gb        = 30
    network        = { id = "vpc-1", cidr = "10.0.0.0/20", subnets = [{ id = "subnet-1", zone = "zone-a" }] }
    bucket         = { name = "releases", region = "eu-west-1" }
    ssh_public_key = null
    ssh_cidrs      = []
    tags           = {}
  }

  assert {
    condition     = aws_ebs_volume.data["edge-1"].encrypted && aws_ebs_volume.data["edge-1"].final_snapshot
    error_message = "The disk is encrypted, and leaves a snapshot."
  }
  assert {
    condition     = aws_dlm_lifecycle_policy.snapshots.policy_details[0].target_tags["tributary-snapshots"] == aws_ebs_volume.data["edge-1"].tags["tributary-snapshots"]
    error_message = "The daily snapshots include the disk."
  }
  assert {
    condition     = aws_instance.this["edge-1"].metadata_options[0].http_tokens == "required" && length(aws_vpc_security_group_ingress_rule.ssh) == 0
    error_message = "The machine requires IMDSv2, and SSH is closed."
  }
  assert {
    condition     = jsondecode(aws_iam_role_policy.bucket.policy).Statement[*].Action == ["s3:GetObject"]
    error_message = "A machine cannot write to its bucket."
  }
}

run "balancer" {
  command = plan
  module {
    source = "../internal/aws-balancer"
  }
  variables {
    name                   = "shop-otlp"
    region                 = "eu-west-1"
    network                = { id = "vpc-1", cidr = "10.0.0.0/20", subnets = [{ id = "subnet-1", zone = "zone-a" }] }
    ports                  = [4317, 4318]
    public                 = false
    client_cidrs           = []
    machines               = { edge-1 = { private_address = "10.0.0.5" } }
    machine_security_group = "sg-1"
    tags                   = {}
  }

  assert {
    condition     = aws_lb.this.internal && alltrue([for group in aws_lb_target_group.this : group.stickiness[0].enabled && group.stickiness[0].type == "source_ip"])
    error_message = "The balancer is internal, and keeps a client at its edge."
  }
  assert {
    condition     = toset(values(aws_vpc_security_group_ingress_rule.clients)[*].cidr_ipv4) == toset(["10.0.0.0/20"])
    error_message = "By default only the network itself may send."
  }
}
