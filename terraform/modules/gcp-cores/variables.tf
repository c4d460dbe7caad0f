variable "name" {
  description = "The name of the cluster, with which the names of all resources begin: 3 to 16 characters. It cannot change later."
  type        = string
  default     = "tributary"
  nullable    = false
}

variable "regions" {
  description = "The regions of the cores. The first one has the secrets, and cannot change. terraform/README.md describes the fields."
  type = list(object({
    name = string
    machines = optional(object({
      count         = optional(number, 3)
      size          = optional(string, "small")
      instance_type = optional(string)
      zones         = optional(list(string), [])
      image         = optional(string)
      disk_gb       = optional(number)
      disk_type     = optional(string)
      disk_iops     = optional(number)
      kms_key       = optional(string)
    }), {})
    network = optional(object({
      cidr    = optional(string)
      id      = optional(string)
      subnets = optional(list(string), [])
      private = optional(bool, false)
      check   = optional(bool, true)
    }), {})
  }))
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
  description = "The configuration of the cores as YAML text. It must contain no secret."
  type        = string
  default     = ""
  nullable    = false
}

variable "allowed_cidrs" {
  description = "Who may reach 7443/udp and 7444/tcp besides the cores, which edges and operators need: address ranges by name."
  type        = map(string)
  default     = {}
  nullable    = false

  validation {
    condition     = alltrue([for cidr in var.allowed_cidrs : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "Each of allowed_cidrs must be an IPv4 range that begins at its first address, such as 203.0.113.0/24 or 203.0.113.7/32. These were given: ${jsonencode(var.allowed_cidrs)}."
  }
}

variable "edge_accounts" {
  description = "The ids of the AWS accounts whose edges may join. Edges on Google Cloud grant themselves access to the token."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for id in var.edge_accounts : can(regex("^[0-9]{12}$", id))])
    error_message = "Each of edge_accounts must be the 12 digits of an AWS account. Google Cloud projects need no entry."
  }
}

variable "edge_tenants" {
  description = "The tenants in the scope of edges that join with the token in the secret store. Empty: all tenants."
  type        = set(string)
  default     = []
  nullable    = false
}

variable "query_cidrs" {
  description = "Who may reach the query port 9090: address ranges by name. By default each region's own network may."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "edge_cidrs" {
  description = "Like `allowed_cidrs`, for the output `source_cidrs` of edges in the same state. The cores are created without waiting for these."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "query_public" {
  description = "Whether the load balancers for queries face the internet."
  type        = bool
  default     = false
  nullable    = false
}

variable "max_round_trip_ms" {
  description = "The setting `cluster.max_round_trip`. The default is 100 for one region, and 250 for several."
  type        = number
  default     = null
}

variable "aws_cores" {
  description = "The output `for_gcp_cores` of the module aws-cores, whose cluster these cores then join. Its secrets, backup and round trip apply."
  type        = any
  default     = null
}

variable "backup" {
  description = "The backup. Its `region` is by default another one of the same continent. `kms_key` encrypts its bucket and its key."
  type        = object({ enabled = optional(bool, true), region = optional(string), kms_key = optional(string) })
  default     = {}
  nullable    = false
}

variable "restore_url" {
  description = "The output `backup_url` of an earlier cluster in this project. A new cluster then starts from that backup."
  type        = string
  default     = null

  validation {
    condition     = var.restore_url == null || can(regex("^gs://[a-z0-9-]+$", var.restore_url))
    error_message = "restore_url must be the output backup_url of the earlier cluster, such as gs://tributary-backup-1a2b3c4d."
  }
}

variable "restore_until" {
  description = "The time to which `restore_url` goes back, such as 2026-03-01T14:05:00Z. The default is the end of the backup."
  type        = string
  default     = null
}

variable "restore_accept_loss" {
  description = "Whether `restore_url` is restored although the backup has a gap. The log of the first core names the gap."
  type        = bool
  default     = false
  nullable    = false
}

variable "deletion_protection" {
  description = "Whether the cloud refuses to delete the cores. Apply `false` before you replace or destroy one."
  type        = bool
  default     = true
  nullable    = false
}

variable "dns_names" {
  description = "More names for the cores' certificates. You point them to the load balancer."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "tls_secret" {
  description = "The id of a secret with your own certificate chain and private key, as PEM text."
  type        = string
  default     = null
}

variable "oidc_secret" {
  description = "The id of a secret with the client secret for single sign-on, as plain text. The other fields of `oidc` go into `config`."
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

variable "tags" {
  description = "Labels for the resources."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "open_port_443" {
  description = "Whether the cores also serve their admin port on 443/tcp to allowed_cidrs, for sites that may reach no other port."
  type        = bool
  default     = false
  nullable    = false
}
