resource "aws_iam_role" "this" {
  name = var.prefix
  tags = var.tags
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "bucket" {
  name = "read-release"
  role = aws_iam_role.this.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect   = "Allow"
      Action   = "s3:GetObject"
      Resource = [for key in ["tributary.tar.gz", "settings.json"] : "arn:aws:s3:::${var.bucket.name}/${key}"]
    }]
  })
}

resource "aws_iam_instance_profile" "this" {
  name = var.prefix
  role = aws_iam_role.this.name
  tags = var.tags
}

resource "aws_security_group" "this" {
  region      = var.region
  name        = var.prefix
  description = "Tributary machines"
  vpc_id      = var.network.id
  tags        = var.tags
}

resource "aws_vpc_security_group_egress_rule" "all" {
  region            = var.region
  security_group_id = aws_security_group.this.id
  description       = "The cores, the APIs of AWS, and security updates"
  ip_protocol       = "-1"
  cidr_ipv4         = "0.0.0.0/0"
}

resource "aws_key_pair" "this" {
  count      = var.ssh_public_key == null ? 0 : 1
  region     = var.region
  key_name   = var.prefix
  public_key = var.ssh_public_key
  tags       = var.tags
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  for_each          = toset(var.ssh_cidrs)
  region            = var.region
  security_group_id = aws_security_group.this.id
  description       = "SSH"
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = 22
  cidr_ipv4         = each.key
}

output "identity" {
  value = { name = aws_iam_role.this.name, id = aws_iam_role.this.arn }
}

output "security_group" {
  value = aws_security_group.this.id
}
