variable "name" {
  type = string
}

variable "region" {
  type = string
}

variable "network" {
  type = object({ id = string, cidr = string, subnets = list(object({ id = string, zone = string })) })
}

variable "ports" {
  type = list(number)
}

variable "public" {
  type = bool
}

variable "client_cidrs" {
  description = "Who may connect. If it is empty, the network itself may."
  type        = list(string)
}

variable "machines" {
  type = map(object({ private_address = string }))
}

variable "machine_security_group" {
  type = string
}

variable "tags" {
  type = map(string)
}
