variable "name" {
  type = string
}

variable "region" {
  type = string
}

variable "network" {
  type = object({ id = string, project = optional(string), cidrs = list(string), subnet = string })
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

variable "groups" {
  type = list(string)
}

variable "service_account" {
  type = string
}

variable "tags" {
  type = map(string)
}
