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
