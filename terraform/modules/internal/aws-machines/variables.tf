variable "prefix" {
  type = string
}

variable "region" {
  type = string
}

variable "nodes" {
  type = list(string)
}

variable "machine_type" {
  type = string
}

variable "disk_gb" {
  type = number
}

variable "network" {
  type = object({ id = string, cidr = string, subnets = list(object({ id = string, zone = string })) })
}

variable "bucket" {
  type = object({ name = string, region = string })
}

variable "ssh_public_key" {
  type = string
}

variable "ssh_cidrs" {
  type = list(string)
}

variable "tags" {
  type = map(string)
}
