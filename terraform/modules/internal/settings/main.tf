# The file settings.json, which the machines read from their bucket. deploy/cloud/follow.py is its reader.

locals {
  # follow.py writes these files from the secret store.
  backup = { encryption_key_file = "/etc/tributary/backup.key", credentials_file = "/etc/tributary/backup.env" }
  tls    = { cert_file = "/etc/tributary/tls.pem", key_file = "/etc/tributary/tls.pem" }
  oidc   = { client_secret = "$${file:/etc/tributary/oidc-secret}" }

  listen = merge(
    { for _ in var.release.tls_secret[*] : "tls" => local.tls },
    { for address in var.admin_extra[*] : "admin_extra" => address },
  )

  own = try(yamldecode(var.release.config), {})
  added = merge(
    # A load balancer needs 10 s to notice that a node is stopping, and some more to stop sending it new connections.
    { edge = { shutdown = merge({ delay = "20s" }, try(local.own.edge.shutdown, {})) } },
    { for backup in try(var.cluster.backup[*], []) : "backup" => merge(local.backup, { url = backup.url }) },
    { for _ in length(local.listen) > 0 ? [1] : [] : "listen" => local.listen },
    { for _ in var.release.oidc_secret[*] : "oidc" => local.oidc },
  )
  merged = merge(local.own, { for section, fields in local.added : section => merge(try(local.own[section], {}), fields) })
  # These machines run nothing else. By default, an edge would leave most of their memory to applications.
  installed_config = var.release.role == "edge" ? yamlencode(merge({ memory = "90%" }, local.merged)) : yamlencode(local.merged)

  unreachable = flatten([for name, region in var.regions : [
    for cidr in distinct(var.cluster.private_cidrs) : "from ${name} to ${cidr}"
    if !anytrue([for route in region.private_routes : cidrhost("${cidrhost(cidr, 0)}/${split("/", route)[1]}", 0) == cidrhost(route, 0)])
  ]])
}

output "json" {
  value = jsonencode({
    role           = var.release.role
    archive_url    = var.release.url
    sha256         = var.release.sha256
    config         = local.installed_config
    tls_secret     = var.release.tls_secret
    oidc_secret    = var.release.oidc_secret
    ssh_public_key = var.release.ssh_public_key
    machines       = merge(values(var.regions)[*].machines...)
    cluster        = var.cluster
    access         = var.access
  })

  precondition {
    condition     = try(local.own.cluster.max_round_trip == "${var.cluster.max_round_trip_ms}ms", true)
    error_message = "cluster.max_round_trip in config has no effect. Remove it, and use the input max_round_trip_ms."
  }
  precondition {
    condition     = length(local.unreachable) == 0
    error_message = "The cores have only private addresses, and there is no route ${join(", ", local.unreachable)}. Use a private network with a peering, a transit gateway or a VPN to that range. If the route is yet to come, set network.check = false."
  }
}

output "release" {
  value = "${substr(var.release.sha256, 0, 16)}+${substr(sha256(local.installed_config), 0, 8)}"
}
