variable "release" {
  description = "The output of the module inputs."
  type        = any
}

variable "settings" {
  description = "The content of settings.json."
  type        = string
}
