# An edge gets the names in its certificate when it joins, and keeps them for as long as its disk. This refuses a plan after which
# clients would have to use a name that an edge lacks.

terraform {
  required_version = ">= 1.9"
}

variable "disks" {
  description = "The id of each edge's disk, by the name of the edge."
  type        = map(string)
}

variable "balancer" {
  description = "The load balancer is replaced, and gets another name, if `public` changes or if it loses one of `subnets`."
  type        = object({ public = bool, subnets = list(string) })
}

variable "dns_names" {
  description = "The further names in the certificates of new edges."
  type        = list(string)
}

variable "tls_secret" {
  description = "The user's own certificate, which the edges present in place of theirs."
  type        = string
}

resource "terraform_data" "joined" {
  for_each         = var.disks
  input            = jsonencode(merge(var.balancer, { dns_names = var.dns_names }))
  triggers_replace = each.value

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition = var.tls_secret != null || anytrue([for joined in [jsondecode(self.input)] : (
        (joined.public == var.balancer.public && length(setsubtract(joined.subnets, var.balancer.subnets)) == 0) ||
        contains(joined.dns_names, try(var.dns_names[0], ""))
      )])
      error_message = "This change of otlp_public or of the subnets replaces the load balancer, and the certificate of ${each.key} lacks its new name. Undo it, or give tls_secret. Or first add one of your own names as the first of dns_names, and replace the disk of each edge."
    }
  }
}

check "dns_names" {
  assert {
    condition     = var.tls_secret != null || alltrue([for joined in terraform_data.joined : length(setsubtract(var.dns_names, jsondecode(joined.input).dns_names)) == 0])
    error_message = "The certificates of existing edges lack some of dns_names. Before clients use these, replace the disk of each edge, one at a time."
  }
}
