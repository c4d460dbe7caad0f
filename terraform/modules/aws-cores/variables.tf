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
  description = "The configuration of the cores as YAML text (docs/reference/configuration.md). It must contain no secret."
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

variable "region" {
  description = "The region of the three cores. It cannot change later."
  type        = string
}

variable "edges" {
  description = "The output `edges` of the modules for edges, merged."
  type = map(object({
    cloud    = string
    identity = object({ name = string, id = string })
    machines = map(object({ address = string, hosts = list(string) }))
  }))
  default  = {}
  nullable = false
}

variable "allowed_cidrs" {
  description = "Who may reach 7443/udp and 7444/tcp besides the nodes of these modules: on-premises sites and operators."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "query_cidrs" {
  description = "Who may reach the query port 9090 through the balancer. By default the cores' own network may."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "query_public" {
  description = "Whether the balancer for queries has a public address instead of an internal one."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.query_public || length(var.query_cidrs) > 0
    error_message = "With query_public, query_cidrs must say who may connect. For the whole internet, that is [\"0.0.0.0/0\"]."
  }
}

variable "network" {
  description = "An existing VPC with public subnets in three zones. By default a VPC is created."
  type        = object({ id = string, subnets = list(string) })
  default     = null
}

variable "cidr" {
  description = "The address range of the network that is created. The default is 10.200.0.0/20."
  type        = string
  default     = null
}

variable "dns_names" {
  description = "More names for the cores' certificates. You point them to the output `query_balancer`."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "ssh_public_key" {
  description = "An SSH public key for the user admin. Running machines get it within a minute."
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
  description = "Tags for the resources."
  type        = map(string)
  default     = {}
  nullable    = false
}
