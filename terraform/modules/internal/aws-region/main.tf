# All that the machines of one region need, and that outlives them: a network, addresses, disks and a load balancer.

locals {
  region = var.layout.region
  nodes = { for index, node in var.layout.nodes : node => {
    zone = element(local.zones, index)
    tags = merge(var.layout.tags, { Name = "${var.layout.prefix}-${index + 1}" })
  } }
}

data "aws_ami" "debian" {
  count              = var.layout.image == null ? 1 : 0
  region             = local.region
  owners             = ["136693071363"] # Debian
  most_recent        = true
  include_deprecated = true

  filter {
    name   = "name"
    values = ["debian-13-${var.layout.architecture}-*"]
  }
}

resource "aws_network_interface" "this" {
  for_each        = local.nodes
  region          = local.region
  subnet_id       = local.subnets[each.value.zone].id
  security_groups = [aws_security_group.machines.id]
  tags            = each.value.tags

  # Other subnets would replace all machines at once. A machine moves only with its zone.
  lifecycle {
    ignore_changes       = [subnet_id]
    replace_triggered_by = [aws_ebs_volume.data[each.key].availability_zone]

    precondition {
      condition     = length(distinct(local.zones)) >= var.layout.min_zones && length(setsubtract(local.zones, keys(local.subnets))) == 0
      error_message = "The machines need ${var.layout.min_zones} zones with a subnet each. Their zones are ${join(", ", local.zones)}, and there are subnets in ${join(", ", keys(local.subnets))}. Give other zones or subnets."
    }
  }
}

resource "aws_eip" "this" {
  for_each          = toset(local.given.private ? [] : var.layout.nodes)
  region            = local.region
  domain            = "vpc"
  network_interface = aws_network_interface.this[each.key].id
  tags              = local.nodes[each.key].tags

  # A public address can be attached only while the VPC has a gateway.
  depends_on = [aws_route.internet]
}

resource "aws_ebs_volume" "data" {
  for_each          = local.nodes
  region            = local.region
  availability_zone = each.value.zone
  type              = coalesce(var.layout.disk_type, "gp3")
  size              = var.layout.disk_gb
  iops              = var.layout.disk_iops
  encrypted         = true
  kms_key_id        = var.layout.kms_key
  tags              = each.value.tags

  # Another key would replace all disks at once. It reaches a disk when that one is replaced.
  lifecycle {
    ignore_changes = [kms_key_id]
  }
}

resource "aws_security_group" "machines" {
  region      = local.region
  name        = var.layout.prefix
  description = "Tributary machines"
  vpc_id      = local.vpc_id
  tags        = var.layout.tags
}

resource "aws_vpc_security_group_egress_rule" "all" {
  region            = local.region
  security_group_id = aws_security_group.machines.id
  description       = "The cores, the APIs of the clouds, and security updates"
  ip_protocol       = "-1"
  cidr_ipv4         = "0.0.0.0/0"
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  for_each          = var.layout.ssh_cidrs
  region            = local.region
  security_group_id = aws_security_group.machines.id
  description       = "SSH"
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = 22
  cidr_ipv4         = each.value
}

output "machines" {
  description = "What the cluster and the machines themselves know of each machine."
  value = { for node, machine in local.nodes : node => {
    region      = local.region
    zone        = machine.zone
    is_private  = local.given.private
    subnet_cidr = local.subnets[machine.zone].cidr
    address     = local.given.private ? aws_network_interface.this[node].private_ip : aws_eip.this[node].public_ip
    hosts       = concat([aws_lb.this.dns_name], var.layout.dns_names)
    disk        = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${replace(aws_ebs_volume.data[node].id, "-", "")}"
  } }
}

output "parts" {
  description = "What each instance is made of."
  value = { for node, machine in local.nodes : node => {
    image     = coalesce(var.layout.image, one(data.aws_ami.debian[*].id))
    interface = aws_network_interface.this[node].id
    volume    = aws_ebs_volume.data[node].id
    tags      = machine.tags
  } }
}

output "security_group_id" {
  value = aws_security_group.machines.id
}
