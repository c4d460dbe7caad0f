variable "layout" {
  description = "One of the regions that the module inputs lays out."
  type        = any
}

variable "parts" {
  description = "The output of the module for the region."
  type        = any
}

variable "release" {
  description = "The output `machines` of the module for the release."
  type        = any
}

variable "deletion_protection" {
  description = "Whether the cloud refuses to delete the instances."
  type        = bool
  default     = false
}
