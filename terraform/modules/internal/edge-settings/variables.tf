variable "cloud" {
  type = string
}

variable "common" {
  type = map(string)
}

variable "cluster" {
  type = object({ join = list(string), tokens = map(map(string)) })
}

variable "regions" {
  type = map(object({
    identity  = object({ name = string, id = string })
    machines  = map(object({ address = string, disk = string }))
    balancer  = string
    dns_names = list(string)
  }))
}
