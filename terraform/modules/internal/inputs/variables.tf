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
    condition     = startswith(var.archive, "https://") || try(fileexists(var.archive), false)
    error_message = "There is no file \"${var.archive}\". The archive must be the path or the https:// URL of the tributary-VERSION-ARCHITECTURE.tar.gz that `make dist` makes."
  }
}

variable "archive_sha256" {
  type    = string
  default = null

  validation {
    condition     = !startswith(var.archive, "https://") || can(regex("^[0-9a-f]{64}$", var.archive_sha256))
    error_message = "An archive at a URL needs archive_sha256: its 64 digits from the file SHA256SUMS."
  }
  validation {
    condition     = var.archive_sha256 == null || try(filesha256(var.archive) == var.archive_sha256, true)
    error_message = "The archive does not have the SHA-256 in archive_sha256."
  }
}

variable "config" {
  type    = string
  default = ""

  validation {
    condition     = var.config == "" || can(keys(yamldecode(var.config)))
    error_message = "The config must be empty, or the text of a YAML mapping as in docs/reference/configuration.md, for example file(\"${var.role}.yaml\")."
  }
}

variable "regions" {
  description = "Each has a name, and the `machines` and the `network` that the public modules describe."
  type        = any

  validation {
    condition = alltrue([
      for region in var.regions : can(regex(var.cloud == "aws" ? "^[a-z]{2}(-gov)?-[a-z]+-[0-9]$" : "^[a-z]+-[a-z]+[0-9]{1,2}$", region.name))
    ])
    error_message = "A region must be named like ${var.cloud == "aws" ? "eu-west-1 on AWS" : "europe-west1 on Google Cloud"}. These were given: ${join(", ", var.regions[*].name)}."
  }
  validation {
    condition     = !anytrue([for region in var.regions : can(regex("^cn-|-iso", region.name))])
    error_message = "The machines use endpoints in amazonaws.com, which the regions in China and the isolated regions do not have. Choose a commercial region or GovCloud."
  }
  validation {
    condition     = alltrue([for region in var.regions : region.machines.image != null if startswith(region.name, "us-gov-")])
    error_message = "There is no default image in GovCloud. Give the id of an AMI in machines.image."
  }
  validation {
    condition     = length(var.regions) > 0 && length(distinct(var.regions[*].name)) == length(var.regions)
    error_message = "Give at least one region, and each only once."
  }
  validation {
    condition     = alltrue([for region in var.regions : contains(range(1, 10), region.machines.count)])
    error_message = "The count of a region's machines must be a whole number from 1 to 9."
  }
  validation {
    condition     = alltrue([for region in var.regions : contains(["small", "medium", "large"], region.machines.size)])
    error_message = "The instance size must be \"small\", \"medium\" or \"large\"."
  }
  validation {
    condition = alltrue([
      for cidr in compact(var.regions[*].network.cidr) : can(regex("^[0-9.]+/(1[6-9]|2[0-4])$", cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)
    ])
    error_message = "The cidr of a new network must be an IPv4 range from /16 to /24 that begins at its first address, such as 10.201.0.0/20."
  }
  validation {
    condition = alltrue([
      for network in var.regions[*].network : length(network.subnets) == 0 ? network.id == null && !network.private : network.id != null && network.cidr == null
    ])
    error_message = "Give either the id and the subnets of an existing network, or at most the cidr of a new one. Only an existing network can be private."
  }
  validation {
    condition     = var.cloud == "aws" || alltrue([for network in var.regions[*].network : length(network.subnets) <= 1])
    error_message = "On Google Cloud a subnet covers all zones of its region, so give exactly one."
  }
  validation {
    condition = alltrue([for region in var.regions : alltrue([
      for key in region.machines.kms_key[*] : can(regex(var.cloud == "aws" ? "^arn:aws[a-z-]*:kms:${region.name}:[0-9]+:key/" : "^projects/[^/]+/locations/${region.name}/keyRings/", key))
    ])])
    error_message = "A kms_key must be the ${var.cloud == "aws" ? "ARN" : "id"} of a key in the region of its machines, and not an alias."
  }
}

variable "public" {
  type    = bool
  default = false

  validation {
    condition     = !var.public || length(var.client_cidrs) > 0
    error_message = "A public load balancer needs the address ranges of its clients in ${var.role == "core" ? "query_cidrs" : "client_cidrs"}. For the whole internet, give { all = \"0.0.0.0/0\" }."
  }
  validation {
    condition     = !(var.public && var.cloud == "aws" && anytrue(var.regions[*].network.private))
    error_message = "On AWS, a load balancer in private subnets cannot be public."
  }
}

variable "client_cidrs" {
  type    = map(string)
  default = {}

  validation {
    condition     = alltrue([for cidr in concat(values(var.client_cidrs), values(var.ssh_cidrs)) : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "Each address range must be an IPv4 range that begins at its first address, such as 203.0.113.0/24 or 203.0.113.7/32."
  }
}

variable "ssh_cidrs" {
  type    = map(string)
  default = {}
}

variable "ssh_public_key" {
  type    = string
  default = null
}

variable "dns_names" {
  type    = list(string)
  default = []

  validation {
    condition     = alltrue([for name in var.dns_names : can(regex("^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$", name))])
    error_message = "Each of dns_names must be a host name in lowercase without a scheme or a port, such as otlp.example.com."
  }
}

variable "tls_secret" {
  type    = string
  default = null

  validation {
    condition     = var.tls_secret == null || can(regex(var.cloud == "aws" ? "^arn:aws[a-z-]*:secretsmanager:" : "^projects/[^/]+/secrets/[^/]+$", var.tls_secret))
    error_message = "The tls_secret must be ${var.cloud == "aws" ? "the ARN of a secret in Secrets Manager" : "the id of a secret, as in projects/PROJECT/secrets/NAME"}."
  }
}

variable "oidc_secret" {
  type    = string
  default = null

  validation {
    condition     = var.oidc_secret == null || can(regex(var.cloud == "aws" ? "^arn:aws[a-z-]*:secretsmanager:" : "^projects/[^/]+/secrets/[^/]+$", var.oidc_secret))
    error_message = "The oidc_secret must be ${var.cloud == "aws" ? "the ARN of a secret in Secrets Manager" : "the id of a secret, as in projects/PROJECT/secrets/NAME"}."
  }
}

variable "tags" {
  type    = map(string)
  default = {}

  validation {
    condition     = var.cloud == "aws" || alltrue([for key, value in var.tags : can(regex("^[a-z][a-z0-9_-]{0,62}=[a-z0-9_-]{0,63}$", "${key}=${value}"))])
    error_message = "On Google Cloud, tags become labels: at most 63 lowercase letters, digits, dashes and underscores, and keys begin with a letter."
  }
}
