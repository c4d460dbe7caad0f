variable "archive" {
  description = "The path of the archive that `make dist` makes."
  type        = string
}

variable "allowed_cidrs" {
  description = "The public addresses of operators, clients and other edges, by name."
  type        = map(string)
}

variable "region" {
  description = "The region of the cores."
  type        = string
  default     = "eu-west-1"
}

variable "backup_region" {
  description = "The region of the backup. By default it is another one of the same continent."
  type        = string
  default     = null
}

variable "edge_regions" {
  description = "The regions that have edges."
  type        = set(string)
  default     = ["eu-central-1"]
}

variable "deletion_protection" {
  description = "Apply `false` before you replace or destroy a core."
  type        = bool
  default     = true
}

variable "restore_url" {
  description = "The output backup_url of an earlier cluster."
  type        = string
  default     = null
}

variable "restore_accept_loss" {
  description = "Whether the backup is restored although it has a gap."
  type        = bool
  default     = false
}
