variable "release" {
  description = "The output of the module inputs."
  type        = any
}

variable "regions" {
  description = "The outputs `machines` and `private_routes` of each region."
  type        = any
}

variable "cluster" {
  description = "The output `cluster` of the cores, or for cores that of the module cluster."
  type        = any
}

variable "access" {
  description = "How the machines reach the cluster's secrets from another account or cloud: `role_arn` and `audience`."
  type        = map(string)
  default     = {}
}

variable "admin_extra" {
  description = "A second address for the admin port of a core."
  type        = string
  default     = null
}
