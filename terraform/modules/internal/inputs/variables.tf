variable "cloud" {
  type = string
}

variable "role" {
  type = string
}

variable "name" {
  type = string

  # The id of a Google service account has at most 30 characters, and the modules add 14.
  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{1,14}[a-z0-9]$", var.name))
    error_message = "The name must have 3 to 16 lowercase letters, digits and dashes, begin with a letter, and not end with a dash."
  }
  validation {
    condition     = !can(regex("^(internal|sg-|goog)|google", var.name))
    error_message = "The clouds reserve names that begin with \"internal\", \"sg-\" or \"goog\", or contain \"google\". Choose another name."
  }
}

variable "archive" {
  type = string

  validation {
    condition     = try(fileexists(var.archive), false)
    error_message = "There is no file \"${var.archive}\". The archive must be the path of the tributary-VERSION-x86_64.tar.gz that `make dist` makes."
  }
}

variable "config" {
  type    = string
  default = ""

  validation {
    condition     = var.config == "" || can(keys(yamldecode(var.config)))
    error_message = "The config must be empty, or the text of a YAML mapping as in docs/reference/configuration.md, for example file(\"edge.yaml\")."
  }
}

variable "size" {
  type    = string
  default = "small"

  validation {
    condition     = contains(["small", "medium", "large"], var.size)
    error_message = "The instance size must be \"small\", \"medium\" or \"large\"."
  }
}

variable "regions" {
  type = map(object({
    count     = number
    size      = optional(string)
    network   = optional(object({ id = string, subnets = list(string) }))
    cidr      = optional(string)
    dns_names = optional(list(string), [])
  }))

  validation {
    condition = alltrue([
      for region in keys(var.regions) : can(regex(var.cloud == "aws" ? "^[a-z]{2}-[a-z]+-[0-9]$" : "^[a-z]+-[a-z]+[0-9]{1,2}$", region))
    ])
    error_message = "A region must be named like ${var.cloud == "aws" ? "eu-west-1 on AWS" : "europe-west1 on Google Cloud"}. These were given: ${join(", ", keys(var.regions))}."
  }
  validation {
    condition     = alltrue([for given in var.regions : contains(range(1, 10), given.count)])
    error_message = "The count of a region's edges must be a whole number from 1 to 9."
  }
  validation {
    condition     = alltrue([for given in var.regions : contains(["small", "medium", "large"], coalesce(given.size, "small"))])
    error_message = "The instance size of a region must be \"small\", \"medium\" or \"large\"."
  }
  validation {
    condition = alltrue([
      for given in var.regions : can(regex("^[0-9.]+/(1[6-9]|2[0-4])$", given.cidr)) && try(cidrsubnet(given.cidr, 0, 0) == given.cidr, false)
      if given.cidr != null
    ])
    error_message = "The cidr of a new network must be an IPv4 range from /16 to /24 that begins at its first address, such as 10.201.0.0/20."
  }
  validation {
    condition     = alltrue([for given in var.regions : given.network == null || given.cidr == null])
    error_message = "Give either an existing network or the cidr of a new one, not both."
  }
  validation {
    condition = alltrue([
      for given in var.regions :
      var.cloud == "gcp" ? length(given.network.subnets) == 1 : length(given.network.subnets) >= (var.role == "core" ? 3 : 2)
      if given.network != null
    ])
    error_message = "An existing network needs ${var.cloud == "gcp" ? "exactly one subnet" : "public subnets in at least ${var.role == "core" ? 3 : 2} zones"} of the region."
  }
  validation {
    condition = alltrue([
      for name in flatten(values(var.regions)[*].dns_names) : can(regex("^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$", name))
    ])
    error_message = "Each of dns_names must be a host name in lowercase without a scheme or a port, such as otlp.example.com."
  }
}

variable "cidrs" {
  description = "Lists of address ranges, by the name of the input that they come from."
  type        = map(list(string))
  default     = {}

  validation {
    condition = alltrue([
      for cidr in flatten(values(var.cidrs)) : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)
    ])
    error_message = "Each entry of ${join(", ", keys(var.cidrs))} must be an IPv4 range that begins at its first address, such as 203.0.113.0/24 or 203.0.113.7/32."
  }
}

variable "ssh_public_key" {
  description = "A key that the machines install themselves, because their cloud does that only at the first boot."
  type        = string
  default     = ""
  nullable    = false
}

variable "tags" {
  type    = map(string)
  default = {}

  validation {
    condition     = var.cloud == "aws" || alltrue([for key, value in var.tags : can(regex("^[a-z][a-z0-9_-]{0,62}=[a-z0-9_-]{0,63}$", "${key}=${value}"))])
    error_message = "On Google Cloud, tags become labels: at most 63 lowercase letters, digits, dashes and underscores, and keys begin with a letter."
  }
}
