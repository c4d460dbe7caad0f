variable "common" {
  type = map(string)
}

variable "release" {
  type = string
}

variable "machines" {
  type = map(object({ address = string, zone = string, disk = string }))
}

variable "balancer" {
  type = string
}

variable "dns_names" {
  type = list(string)
}

variable "edges" {
  type = map(object({ machines = map(object({ address = string, hosts = list(string) })) }))
}

variable "operator_key" {
  description = "Where the operator's API key is stored. This and the next two name secrets, and do not contain them."
  type        = map(string)
}

variable "core_tokens" {
  type = map(string)
}

variable "edge_tokens" {
  type = map(map(string))
}

variable "read_operator_key" {
  description = "The command that prints the secret with the operator's API key."
  type        = string
}
