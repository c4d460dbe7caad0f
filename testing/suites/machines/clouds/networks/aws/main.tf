# A platform team's VPC: three private subnets behind a NAT gateway, and two public ones.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "region" {}

variable "has_nat" {
  default = true
}

provider "aws" {
  region = var.region
}

resource "aws_vpc" "this" {
  cidr_block = "10.1.0.0/16"
}

resource "aws_subnet" "this" {
  count             = 5
  vpc_id            = aws_vpc.this.id
  availability_zone = "${var.region}${substr("abcab", count.index, 1)}"
  cidr_block        = "10.1.${count.index + 1}.0/24"
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route" "internet" {
  route_table_id         = aws_vpc.this.main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this.id
}

resource "aws_eip" "nat" {}

resource "aws_nat_gateway" "this" {
  subnet_id     = aws_subnet.this[3].id
  allocation_id = aws_eip.nat.id
}

resource "aws_route_table" "private" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route" "nat" {
  count                  = var.has_nat ? 1 : 0
  route_table_id         = aws_route_table.private.id
  destination_cidr_block = "0.0.0.0/0"
  nat_gateway_id         = aws_nat_gateway.this.id
}

resource "aws_route_table_association" "private" {
  count          = 3
  subnet_id      = aws_subnet.this[count.index].id
  route_table_id = aws_route_table.private.id
}

output "network" {
  value = { id = aws_vpc.this.id, subnets = slice(aws_subnet.this[*].id, 0, 3), private = true }
}

output "public_subnets" {
  value = slice(aws_subnet.this[*].id, 3, 5)
}

output "nat" {
  value = "${aws_eip.nat.public_ip}/32"
}
