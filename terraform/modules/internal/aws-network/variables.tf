variable "prefix" {
  type = string
}

variable "region" {
  type = string
}

variable "cidr" {
  type = string
}

variable "existing" {
  type = object({ id = string, subnets = list(string) })
}

variable "machine_type" {
  type = string
}

variable "min_zones" {
  type = number
}

variable "tags" {
  type = map(string)
}
