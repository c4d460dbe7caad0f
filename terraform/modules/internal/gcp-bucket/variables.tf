variable "prefix" {
  type = string
}

variable "region" {
  type = string
}

variable "archive" {
  type = string
}

variable "settings" {
  type = string
}

variable "tags" {
  type = map(string)
}
