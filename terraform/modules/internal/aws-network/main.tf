# The network of one region: a new VPC with public subnets in up to three zones, or an existing one.

locals {
  create = var.existing == null
  fixed  = jsonencode({ prefix = var.prefix, region = var.region, cidr = var.cidr, network = var.existing })
  tags   = merge(var.tags, { Name = var.prefix })

  all_zones   = sort(data.aws_availability_zones.all.names)
  usable      = [for zone in local.all_zones : zone if contains(data.aws_ec2_instance_type_offerings.this.locations, zone)]
  new_subnets = local.create ? min(3, length(local.usable)) : 0
  subnets = concat(
    [for subnet in aws_subnet.this : { id = subnet.id, zone = subnet.availability_zone }],
    [for subnet in data.aws_subnet.existing : { id = subnet.id, zone = subnet.availability_zone }],
  )
}

# Another value for one of these would replace all machines of the region in one apply.
resource "terraform_data" "fixed" {
  input = local.fixed

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == local.fixed
      error_message = "The name, region and network of existing machines cannot change. Go back to ${self.input}, or remove the machines first."
    }
  }
}

data "aws_availability_zones" "all" {
  region = var.region

  # This leaves out Local Zones and Wavelength Zones.
  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

# Some old zones have none of the current machine types. The type is fixed so that another size chooses the same zones.
data "aws_ec2_instance_type_offerings" "this" {
  region        = var.region
  location_type = "availability-zone"

  filter {
    name   = "instance-type"
    values = ["${split(".", var.machine_type)[0]}.large"]
  }
}

data "aws_vpc" "existing" {
  count  = local.create ? 0 : 1
  region = var.region
  id     = var.existing.id
}

data "aws_subnet" "existing" {
  count  = local.create ? 0 : length(var.existing.subnets)
  region = var.region
  vpc_id = var.existing.id
  id     = var.existing.subnets[count.index]
}

resource "aws_vpc" "this" {
  count      = local.create ? 1 : 0
  region     = var.region
  cidr_block = var.cidr
  tags       = local.tags
}

resource "aws_subnet" "this" {
  count             = local.new_subnets
  region            = var.region
  vpc_id            = aws_vpc.this[0].id
  availability_zone = local.usable[count.index]
  cidr_block        = cidrsubnet(var.cidr, 2, count.index)
  tags              = local.tags

  lifecycle {
    ignore_changes = [availability_zone]
  }
}

resource "aws_internet_gateway" "this" {
  count  = local.create ? 1 : 0
  region = var.region
  vpc_id = aws_vpc.this[0].id
  tags   = local.tags
}

# It is a resource of its own, so routes that others add to the table (for peering, say) stay.
resource "aws_route" "internet" {
  count                  = local.create ? 1 : 0
  region                 = var.region
  route_table_id         = aws_vpc.this[0].main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this[0].id
}

output "network" {
  value = {
    id      = local.create ? aws_vpc.this[0].id : var.existing.id
    cidr    = local.create ? var.cidr : data.aws_vpc.existing[0].cidr_block
    subnets = local.subnets
  }

  # A public address can be attached only while the VPC has a gateway.
  depends_on = [aws_route.internet, terraform_data.fixed]

  precondition {
    condition     = length(local.subnets) >= var.min_zones
    error_message = "The machines need ${var.min_zones} zones, but ${var.region} offers ${var.machine_type} in ${length(local.usable)}. Choose another region."
  }
  precondition {
    condition     = length(distinct(data.aws_subnet.existing[*].availability_zone)) == length(data.aws_subnet.existing)
    error_message = "Two subnets in ${var.region} are in the same zone. Give one subnet for each zone."
  }
}
