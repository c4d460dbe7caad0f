variable "name" {
  description = "The name of the cluster, with which the names of all resources begin. It cannot change later."
  type        = string
  default     = "tributary"
  nullable    = false
}

variable "archive" {
  description = "The path of the archive that `make dist` makes. Another archive upgrades the machines one at a time."
  type        = string
}

variable "config" {
  description = "The configuration of the edges as YAML text (docs/reference/configuration.md). It must contain no secret."
  type        = string
  default     = ""
  nullable    = false
}

variable "size" {
  description = "The instance size, which also sets the disk size: small, medium or large."
  type        = string
  default     = "small"
  nullable    = false
}

variable "regions" {
  description = "The regions that have edges. Each may have its own instance size, an existing network or the range of a new one, and DNS names."
  type = map(object({
    count     = optional(number, 2)
    size      = optional(string)
    network   = optional(object({ id = string, subnets = list(string) }))
    cidr      = optional(string)
    dns_names = optional(list(string), [])
  }))
}

variable "cluster" {
  description = "The output `cluster` of the module for cores."
  type        = object({ cloud = string, join = list(string), tokens = map(map(string)) })
}

variable "client_cidrs" {
  description = "Who may send OTLP to the balancers. By default each region's own network may."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "otlp_public" {
  description = "Whether the balancers have public addresses instead of internal ones."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.otlp_public || length(var.client_cidrs) > 0
    error_message = "With otlp_public, client_cidrs must say who may connect. For the whole internet, that is [\"0.0.0.0/0\"]."
  }
}

variable "ssh_public_key" {
  description = "An SSH public key for the user admin."
  type        = string
  default     = null
}

variable "ssh_cidrs" {
  description = "Who may reach SSH. By default nobody may."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "tags" {
  description = "Labels for the resources."
  type        = map(string)
  default     = {}
  nullable    = false
}
