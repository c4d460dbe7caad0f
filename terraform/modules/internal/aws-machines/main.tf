# The machines of one region. Each has a disk, a network interface and a public address that outlive it.

locals {
  subnets = { for index, node in var.nodes : node => element(var.network.subnets, index) }
  tags    = { for index, node in var.nodes : node => merge(var.tags, { Name = "${var.prefix}-${index + 1}" }) }
}

data "aws_ami" "debian" {
  region             = var.region
  owners             = ["136693071363"] # Debian
  most_recent        = true
  include_deprecated = true

  filter {
    name   = "name"
    values = ["debian-12-amd64-*"]
  }
}

resource "aws_network_interface" "this" {
  for_each        = local.subnets
  region          = var.region
  subnet_id       = each.value.id
  security_groups = [aws_security_group.this.id]
  tags            = local.tags[each.key]

  lifecycle {
    ignore_changes = [subnet_id]
  }
}

resource "aws_eip" "this" {
  for_each          = local.subnets
  region            = var.region
  domain            = "vpc"
  network_interface = aws_network_interface.this[each.key].id
  tags              = local.tags[each.key]
}

resource "aws_ebs_volume" "data" {
  for_each          = local.subnets
  region            = var.region
  availability_zone = each.value.zone
  type              = "gp3"
  size              = var.disk_gb
  encrypted         = true
  final_snapshot    = true
  tags              = merge(local.tags[each.key], local.snapshot_tag)

  # The last snapshot of a large disk takes longer than the default of 10 minutes.
  timeouts {
    delete = "3h"
  }

  lifecycle {
    ignore_changes = [availability_zone]
  }
}

resource "aws_instance" "this" {
  for_each             = local.subnets
  region               = var.region
  ami                  = data.aws_ami.debian.id
  instance_type        = var.machine_type
  ebs_optimized        = true
  iam_instance_profile = aws_iam_instance_profile.this.name
  key_name             = one(aws_key_pair.this[*].key_name)
  tags                 = local.tags[each.key]
  user_data = templatefile("${path.module}/../boot.sh.tftpl", {
    cloud = "aws", region = var.bucket.region, bucket = var.bucket.name, name = each.key
  })

  primary_network_interface {
    network_interface_id = aws_network_interface.this[each.key].id
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = 10
    encrypted   = true
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  depends_on = [aws_eip.this, aws_vpc_security_group_egress_rule.all]

  # A change of any of these would stop all machines at once. It reaches a machine when that one is replaced.
  lifecycle {
    ignore_changes       = [ami, instance_type, ebs_optimized, key_name, user_data, root_block_device]
    replace_triggered_by = [aws_ebs_volume.data[each.key].id]
  }
}

resource "aws_volume_attachment" "data" {
  for_each                       = local.subnets
  region                         = var.region
  device_name                    = "/dev/sdf"
  volume_id                      = aws_ebs_volume.data[each.key].id
  instance_id                    = aws_instance.this[each.key].id
  stop_instance_before_detaching = true
}

output "machines" {
  value = { for node in var.nodes : node => {
    address         = aws_eip.this[node].public_ip
    private_address = aws_network_interface.this[node].private_ip
    zone            = aws_ebs_volume.data[node].availability_zone
    disk            = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${replace(aws_ebs_volume.data[node].id, "-", "")}"
  } }
}
