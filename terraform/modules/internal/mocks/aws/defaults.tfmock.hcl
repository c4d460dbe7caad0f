# For `terraform test`: the values that the modules compute with, or whose form the provider checks.

mock_data "aws_availability_zones" {
  defaults = { names = ["zone-a", "zone-b", "zone-c", "zone-d"] }
}

mock_data "aws_ec2_instance_type_offerings" {
  defaults = { locations = ["zone-d", "zone-a", "zone-c"] }
}

mock_resource "aws_eip" {
  defaults = { public_ip = "198.51.100.1" }
}

mock_resource "aws_iam_role" {
  defaults = { arn = "arn:aws:iam::123456789012:role/mock" }
}

mock_resource "aws_lb" {
  defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:loadbalancer/net/mock/1", dns_name = "balancer.example.com" }
}

mock_resource "aws_lb_target_group" {
  defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/mock/1" }
}

mock_data "aws_caller_identity" {
  defaults = { account_id = "123456789012" }
}

mock_data "aws_partition" {
  defaults = { partition = "aws" }
}

mock_resource "aws_instance" {
  defaults = { arn = "arn:aws:ec2:eu-west-1:123456789012:instance/i-0123456789abcdef0" }
}
