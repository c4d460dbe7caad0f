# The instances of one region. Callers make them depend on all else, so Terraform deletes them first: an edge can then still
# deliver its counts, and a protected core stops a destroy before it has done any harm.

resource "terraform_data" "volume" {
  for_each         = toset(var.layout.nodes)
  triggers_replace = var.parts[each.key].volume
}

resource "aws_instance" "this" {
  for_each                = toset(var.layout.nodes)
  region                  = var.layout.region
  ami                     = var.parts[each.key].image
  instance_type           = var.layout.instance_type
  ebs_optimized           = true
  iam_instance_profile    = var.release.instance_profile
  disable_api_termination = var.deletion_protection
  user_data               = templatefile("${path.module}/../boot.sh.tftpl", merge(var.release.boot, { name = each.key }))
  tags                    = var.parts[each.key].tags

  primary_network_interface {
    network_interface_id = var.parts[each.key].interface
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = 20
    encrypted   = true
    kms_key_id  = var.layout.kms_key
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  # A change of any of these would stop all machines at once. It reaches a machine when that one is replaced.
  lifecycle {
    ignore_changes       = [ami, instance_type, ebs_optimized, user_data, root_block_device]
    replace_triggered_by = [terraform_data.volume[each.key]]
  }
}

# The end of the instance detaches the volume. Terraform would detach it earlier, also from a protected instance.
resource "aws_volume_attachment" "data" {
  for_each     = toset(var.layout.nodes)
  region       = var.layout.region
  device_name  = "/dev/sdf"
  volume_id    = var.parts[each.key].volume
  instance_id  = aws_instance.this[each.key].id
  skip_destroy = true
}

# AWS reboots a machine whose operating system has not responded for three minutes. It keeps its disks and its addresses.
# Moving it away from a failed host needs no alarm, since AWS does that by default.
resource "aws_cloudwatch_metric_alarm" "hung" {
  for_each            = toset(var.layout.nodes)
  region              = var.layout.region
  alarm_name          = "${var.parts[each.key].tags.Name}-hung"
  namespace           = "AWS/EC2"
  metric_name         = "StatusCheckFailed_Instance"
  dimensions          = { InstanceId = aws_instance.this[each.key].id }
  statistic           = "Minimum"
  period              = 60
  evaluation_periods  = 3
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  alarm_actions       = ["arn:${split(":", aws_instance.this[each.key].arn)[1]}:automate:${var.layout.region}:ec2:reboot"]
  tags                = var.layout.tags
}

output "ids" {
  value = { for node, instance in aws_instance.this : node => instance.id }
}
