# Cores in one or more AWS regions.

locals {
  first     = var.regions[0].name
  machines  = merge(values(module.region)[*].machines...)
  cluster   = module.cluster.for_cores
  query_url = "https://${module.region[local.first].host}:9090"
  sources   = merge({ for name, core in local.cluster.cores : name => "${core.address}/32" }, var.allowed_cidrs)
  ports = merge(
    { udp = { protocol = "udp", number = 7443 }, tcp = { protocol = "tcp", number = 7444 } },
    { for name in var.open_port_443 ? ["https"] : [] : name => { protocol = "tcp", number = 443 } },
  )
}

module "inputs" {
  source         = "../internal/inputs"
  cloud          = "aws"
  role           = "core"
  name           = var.name
  regions        = var.regions
  archive        = var.archive
  archive_sha256 = var.archive_sha256
  config         = var.config
  public         = var.query_public
  client_cidrs   = var.query_cidrs
  dns_names      = var.dns_names
  tls_secret     = var.tls_secret
  oidc_secret    = var.oidc_secret
  ssh_public_key = var.ssh_public_key
  ssh_cidrs      = var.ssh_cidrs
  tags           = var.tags
}

module "fixed" {
  source = "../internal/fixed"
  values = { first_region = local.first }
}

module "region" {
  source   = "../internal/aws-region"
  for_each = module.inputs.regions
  layout   = each.value
}

module "cluster" {
  source            = "../internal/cluster"
  name              = var.name
  first_region      = local.first
  cores             = merge(local.machines, var.gcp_cores[*].machines...)
  secrets           = local.secrets
  backup            = local.backup
  restore           = local.restore
  max_round_trip_ms = var.max_round_trip_ms
  edge_tenants      = var.edge_tenants
}

module "settings" {
  source  = "../internal/settings"
  release = module.inputs.release
  regions = module.region
  cluster = local.cluster

  admin_extra = var.open_port_443 ? "0.0.0.0:443" : null
}

module "release" {
  source               = "../internal/aws-release"
  release              = module.inputs.release
  settings             = module.settings.json
  permissions_boundary = var.permissions_boundary
}

resource "aws_vpc_security_group_ingress_rule" "nodes" {
  for_each          = { for rule in setproduct(var.regions[*].name, keys(local.sources), keys(local.ports)) : join(" ", rule) => rule }
  region            = each.value[0]
  security_group_id = module.region[each.value[0]].security_group_id
  description       = each.value[1]
  cidr_ipv4         = local.sources[each.value[1]]
  ip_protocol       = local.ports[each.value[2]].protocol
  from_port         = local.ports[each.value[2]].number
  to_port           = local.ports[each.value[2]].number
}

resource "aws_vpc_security_group_ingress_rule" "edges" {
  for_each          = { for rule in setproduct(var.regions[*].name, keys(var.edge_cidrs), keys(local.ports)) : join(" ", rule) => rule }
  region            = each.value[0]
  security_group_id = module.region[each.value[0]].security_group_id
  description       = each.value[1]
  cidr_ipv4         = var.edge_cidrs[each.value[1]]
  ip_protocol       = local.ports[each.value[2]].protocol
  from_port         = local.ports[each.value[2]].number
  to_port           = local.ports[each.value[2]].number

  # An address that moves here from allowed_cidrs must lose its old rule first.
  depends_on = [aws_vpc_security_group_ingress_rule.nodes]
}

module "instances" {
  source              = "../internal/aws-instances"
  for_each            = module.inputs.regions
  layout              = each.value
  parts               = module.region[each.key].parts
  release             = module.release.machines[each.key]
  deletion_protection = var.deletion_protection

  depends_on = [
    module.fixed, module.region, module.release,
    aws_vpc_security_group_ingress_rule.nodes, aws_iam_role_policy.cores, aws_iam_role_policy.edges, aws_iam_role_policy.gcp_cores,
  ]
}

module "guard" {
  source       = "../internal/guard"
  is_protected = var.deletion_protection
  depends_on   = [module.instances, aws_vpc_security_group_ingress_rule.edges]
}
