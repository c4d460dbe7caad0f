variable "archive" {
  description = "The path of the archive that `make dist` makes."
  type        = string
}

variable "project" {
  description = "The id of the Google Cloud project."
  type        = string
}

variable "allowed_cidrs" {
  description = "The public addresses of operators and on-premises sites. `tributary ctl` works only from these."
  type        = list(string)
}

variable "name" {
  description = "The name of the cluster."
  type        = string
  default     = "tributary"
  nullable    = false
}

variable "core_region" {
  description = "The region of the cores."
  type        = string
  default     = "europe-west1"
  nullable    = false
}

variable "edge_regions" {
  description = "The regions that have edges."
  type = map(object({
    count     = optional(number, 2)
    size      = optional(string)
    network   = optional(object({ id = string, subnets = list(string) }))
    cidr      = optional(string)
    dns_names = optional(list(string), [])
  }))
  default  = { "us-central1" = {} }
  nullable = false
}

variable "core_network" {
  description = "An existing network for the cores. By default a network is created."
  type        = object({ id = string, subnets = list(string) })
  default     = null
}

variable "public" {
  description = "Whether the load balancers face the internet and admit allowed_cidrs. Otherwise they are internal."
  type        = bool
  default     = true
  nullable    = false
}

variable "client_cidrs" {
  description = "Who else may send OTLP. An internal load balancer admits its own network by default."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "query_cidrs" {
  description = "Who else may query. An internal load balancer admits its own network by default."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "ssh_public_key" {
  description = "An SSH public key for the user admin. With it, allowed_cidrs may use SSH."
  type        = string
  default     = null
}

variable "size" {
  description = "The instance size: small, medium or large."
  type        = string
  default     = "small"
  nullable    = false
}

variable "core_config" {
  description = "The configuration of the cores as YAML text."
  type        = string
  default     = ""
  nullable    = false
}

variable "edge_config" {
  description = "The configuration of the edges as YAML text."
  type        = string
  default     = ""
  nullable    = false
}

variable "tags" {
  description = "Tags for the resources."
  type        = map(string)
  default     = {}
  nullable    = false
}
