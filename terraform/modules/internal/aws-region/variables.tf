variable "layout" {
  description = "One of the regions that the module inputs lays out."
  type        = any
}
