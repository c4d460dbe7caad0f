variable "release" {
  description = "The output of the module inputs."
  type        = any
}

variable "settings" {
  description = "The content of settings.json."
  type        = string
}

variable "permissions_boundary" {
  description = "The ARN of the role's permissions boundary, or null."
  type        = string
}
