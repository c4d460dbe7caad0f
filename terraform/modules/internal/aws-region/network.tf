# The network: a new VPC with a public subnet in each zone, or an existing one.

locals {
  given  = var.layout.network
  create = length(local.given.subnets) == 0
  tags   = merge(var.layout.tags, { Name = var.layout.prefix })

  vpc_id   = local.create ? aws_vpc.this[0].id : local.given.id
  vpc_cidr = local.create ? local.given.cidr : data.aws_vpc.existing[0].cidr_block
  subnets = merge(
    { for zone, subnet in aws_subnet.this : zone => { id = subnet.id, cidr = subnet.cidr_block } },
    [for subnet in data.aws_subnet.existing : { (subnet.availability_zone) = { id = subnet.id, cidr = subnet.cidr_block } }]...
  )
  usable = [for zone in sort(data.aws_availability_zones.all.names) : zone if contains(data.aws_ec2_instance_type_offerings.this.locations, zone)]
  zones  = coalescelist(var.layout.zones, terraform_data.default_zones.input)

  # The existing subnets whose default route does not suit the machines: only public addresses can use an internet gateway.
  without_internet = [for index, table in data.aws_route_table.existing : local.given.subnets[index] if !anytrue([
    for route in table.routes : route.cidr_block == "0.0.0.0/0" && startswith(route.gateway_id, "igw-") != local.given.private
  ])]
}

module "fixed" {
  source = "../fixed"
  values = { name = var.layout.prefix, architecture = var.layout.architecture, cidr = local.given.cidr, id = local.given.id, private = local.given.private }
}

# Machines keep their zones when AWS adds one, or offers the instance type in more of them.
resource "terraform_data" "default_zones" {
  input = local.create ? slice(local.usable, 0, min(3, length(local.usable))) : distinct(data.aws_subnet.existing[*].availability_zone)

  lifecycle {
    ignore_changes = [input]
    precondition {
      condition     = !local.create || length(local.usable) > 0
      error_message = "${local.region} does not offer ${var.layout.instance_type}. Choose another instance_type."
    }
  }
}

data "aws_availability_zones" "all" {
  region = local.region

  # This leaves out Local Zones and Wavelength Zones.
  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

data "aws_ec2_instance_type_offerings" "this" {
  region        = local.region
  location_type = "availability-zone"

  filter {
    name   = "instance-type"
    values = [var.layout.instance_type]
  }
}

data "aws_vpc" "existing" {
  count  = local.create ? 0 : 1
  region = local.region
  id     = local.given.id
}

data "aws_subnet" "existing" {
  count  = length(local.given.subnets)
  region = local.region
  vpc_id = local.given.id
  id     = local.given.subnets[count.index]
}

data "aws_route_tables" "associated" {
  count  = local.given.check ? length(local.given.subnets) : 0
  region = local.region

  filter {
    name   = "association.subnet-id"
    values = [local.given.subnets[count.index]]
  }
}

data "aws_route_table" "existing" {
  count          = length(data.aws_route_tables.associated)
  region         = local.region
  route_table_id = coalesce(one(data.aws_route_tables.associated[count.index].ids), data.aws_vpc.existing[0].main_route_table_id)
}

resource "aws_vpc" "this" {
  count      = local.create ? 1 : 0
  region     = local.region
  cidr_block = local.given.cidr
  tags       = local.tags
}

# The letter of a zone determines the range of its subnet.
resource "aws_subnet" "this" {
  for_each          = toset(local.create ? data.aws_availability_zones.all.names : [])
  region            = local.region
  vpc_id            = aws_vpc.this[0].id
  availability_zone = each.key
  cidr_block        = cidrsubnet(local.given.cidr, 3, index(split("", "abcdefgh"), substr(each.key, -1, 1)))
  tags              = local.tags
}

resource "aws_internet_gateway" "this" {
  count  = local.create ? 1 : 0
  region = local.region
  vpc_id = aws_vpc.this[0].id
  tags   = local.tags
}

# It is a resource of its own, so routes that others add to the table (for peering, say) stay.
resource "aws_route" "internet" {
  count                  = local.create ? 1 : 0
  region                 = local.region
  route_table_id         = aws_vpc.this[0].main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this[0].id
}

output "network_id" {
  value = local.vpc_id

  precondition {
    condition     = length(local.without_internet) == 0
    error_message = <<-TEXT
      The machines could not reach their bucket and the secret store from ${join(", ", local.without_internet)}.
      %{if local.given.private}Private subnets need a default route to a NAT gateway or a transit gateway.%{else}These subnets have no default route to an internet gateway. If they are private, set network.private = true.%{endif}
      If VPC endpoints serve these instead, set network.check = false.
    TEXT
  }
}

output "private_routes" {
  description = "The ranges that the machines reach from their private addresses."
  value = !local.given.private ? [] : !local.given.check ? ["0.0.0.0/0"] : concat(
    data.aws_vpc.existing[0].cidr_block_associations[*].cidr_block,
    [
      for route in flatten(data.aws_route_table.existing[*].routes) : route.cidr_block == "" ? "0.0.0.0/0" : route.cidr_block
      if route.nat_gateway_id == "" && route.ipv6_cidr_block == "" && !startswith(route.gateway_id, "vpce-")
    ],
  )
}
