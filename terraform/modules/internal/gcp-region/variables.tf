variable "layout" {
  description = "One of the regions that the module inputs lays out."
  type        = any
}

variable "service_account" {
  description = "The email address by which firewall rules select the machines."
  type        = string
}
