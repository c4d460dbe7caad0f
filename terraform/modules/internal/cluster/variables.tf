variable "name" {
  description = "The name of the cluster."
  type        = string
}

variable "first_region" {
  description = "The region whose first core bootstraps the cluster."
  type        = string
}

variable "cores" {
  description = "The machines of all regions and both clouds, by name."
  type        = any
}

variable "secrets" {
  description = "The ids of the secrets operator-key, core-tokens and edge-token."
  type        = map(string)
}

variable "backup" {
  description = "The URL of the backup and the id of its key's secret, or null."
  type        = object({ url = string, key = string })
}

variable "restore" {
  description = "The same for the backup to restore, or null."
  type        = object({ url = string, key = string, until = string, accept_loss = bool })
}

variable "edge_tenants" {
  description = "Empty for all tenants."
  type        = set(string)
}

variable "max_round_trip_ms" {
  description = "Null for the default."
  type        = number
}
