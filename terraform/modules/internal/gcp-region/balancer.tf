# A layer-4 balancer that keeps each client at one machine. TLS passes through it.

locals {
  balancer      = var.layout.balancer
  balancer_name = "${local.balancer.name}-${local.region}"
  health_port   = 13133
  scheme        = local.balancer.public ? "EXTERNAL" : "INTERNAL"

  # Google probes from these ranges: the first two for internal balancers, the first and the last two for external ones.
  health_cidrs = ["35.191.0.0/16", "130.211.0.0/22", "209.85.152.0/22", "209.85.204.0/22"]
}

# There is a group for each zone, also without machines, because a group cannot be deleted while a balancer uses it.
resource "google_compute_instance_group" "this" {
  for_each = toset(local.all_zones)
  name     = "${var.layout.prefix}-${substr(each.key, -1, 1)}"
  zone     = each.key
  network  = local.network
}

resource "google_compute_address" "balancer" {
  name         = local.balancer_name
  region       = local.region
  address_type = local.scheme
  subnetwork   = local.balancer.public ? null : local.subnet
  labels       = var.layout.tags
}

# It must fail well within the shutdown delay that the module settings gives the nodes.
resource "google_compute_region_health_check" "this" {
  name                = local.balancer_name
  region              = local.region
  check_interval_sec  = 5
  timeout_sec         = 4
  healthy_threshold   = 2
  unhealthy_threshold = 2

  http_health_check {
    port         = local.health_port
    request_path = "/health"
  }
}

resource "google_compute_region_backend_service" "this" {
  name                            = local.balancer_name
  region                          = local.region
  load_balancing_scheme           = local.scheme
  network                         = local.balancer.public ? null : local.network
  protocol                        = "TCP"
  health_checks                   = [google_compute_region_health_check.this.id]
  connection_draining_timeout_sec = 30

  # An edge recognises only retries of requests that it received itself.
  session_affinity = "CLIENT_IP"

  dynamic "backend" {
    for_each = google_compute_instance_group.this
    content {
      group          = backend.value.self_link
      balancing_mode = "CONNECTION"
    }
  }
}

resource "google_compute_forwarding_rule" "this" {
  name                  = local.balancer_name
  region                = local.region
  load_balancing_scheme = local.scheme
  ip_address            = google_compute_address.balancer.address
  ip_protocol           = "TCP"
  ports                 = local.balancer.ports
  backend_service       = google_compute_region_backend_service.this.id
  network               = local.balancer.public ? null : local.network
  subnetwork            = local.balancer.public ? null : local.subnet
  allow_global_access   = local.balancer.public ? null : true
  labels                = var.layout.tags
}

# Packets keep the balancer's address as their destination, so this rule opens nothing on the machines' public addresses.
resource "google_compute_firewall" "clients" {
  name                    = "${local.balancer_name}-clients"
  project                 = local.project
  network                 = local.network
  priority                = 900
  source_ranges           = coalescelist(values(local.balancer.clients), local.cidrs)
  destination_ranges      = ["${google_compute_address.balancer.address}/32"]
  target_service_accounts = [var.service_account]

  allow {
    protocol = "tcp"
    ports    = local.balancer.ports
  }
}

resource "google_compute_firewall" "health" {
  name                    = "${local.balancer_name}-health"
  project                 = local.project
  network                 = local.network
  priority                = 900
  source_ranges           = local.health_cidrs
  target_service_accounts = [var.service_account]

  allow {
    protocol = "tcp"
    ports    = [local.health_port]
  }
}

output "balancer" {
  value = { id = google_compute_forwarding_rule.this.id, address = google_compute_address.balancer.address }
}

output "balancer_identity" {
  description = "What decides whether the load balancer keeps its address. The subnet of existing machines cannot change."
  value       = { public = local.balancer.public, subnets = [] }
}

output "host" {
  description = "The name under which clients reach the machines."
  value       = try(var.layout.dns_names[0], google_compute_address.balancer.address)
}
