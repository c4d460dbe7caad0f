variable "cluster" {
  description = "The output `cluster` of the cores, which can be in either cloud. It contains no secret."
  type = object({
    name          = string
    cloud         = string
    join          = list(string)
    private_cidrs = list(string)
    edge_token    = string
    edge_access   = string
    edge_accounts = list(string)
  })
}

variable "region" {
  description = "The region, which is also the edges' label `region`. An account can have one group of a cluster's edges in each."
  type        = string
}

variable "archive" {
  description = "The path or the https:// URL of the release archive. Another one upgrades the machines one at a time."
  type        = string
}

variable "archive_sha256" {
  description = "The SHA-256 of the archive. A URL needs it."
  type        = string
  default     = null
}

variable "config" {
  description = "The configuration of the edges as YAML text. It must contain no secret."
  type        = string
  default     = ""
  nullable    = false
}

variable "machines" {
  description = "The number of edges and their instances. terraform/README.md describes the fields."
  type = object({
    count         = optional(number, 2)
    size          = optional(string, "small")
    instance_type = optional(string)
    zones         = optional(list(string), [])
    image         = optional(string)
    disk_gb       = optional(number)
    disk_type     = optional(string)
    disk_iops     = optional(number)
    kms_key       = optional(string)
  })
  default  = {}
  nullable = false
}

variable "network" {
  description = "An existing network, or the address range of a new one. terraform/README.md describes the fields."
  type = object({
    cidr    = optional(string)
    id      = optional(string)
    subnets = optional(list(string), [])
    private = optional(bool, false)
    check   = optional(bool, true)
  })
  default  = {}
  nullable = false
}

variable "client_cidrs" {
  description = "Who may send OTLP: address ranges by name. By default the VPC's primary range may."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "otlp_public" {
  description = "Whether the load balancer faces the internet."
  type        = bool
  default     = false
  nullable    = false
}

variable "dns_names" {
  description = "More names for the edges' certificates. You point them to the load balancer. An edge gets them only when it joins."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "tls_secret" {
  description = "The ARN of a secret with your own certificate chain and private key, as PEM text."
  type        = string
  default     = null
}

variable "ssh_public_key" {
  description = "An SSH public key for the user admin."
  type        = string
  default     = null
}

variable "ssh_cidrs" {
  description = "Who may reach SSH: address ranges by name. By default nobody may."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "permissions_boundary" {
  description = "The ARN of an IAM policy, which becomes the permissions boundary of every role that the module creates."
  type        = string
  default     = null
}

variable "tags" {
  description = "Tags for the resources."
  type        = map(string)
  default     = {}
  nullable    = false
}
