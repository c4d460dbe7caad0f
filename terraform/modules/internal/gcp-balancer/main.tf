# A layer-4 balancer that keeps each client at one machine. TLS passes through it.

locals {
  health_port = 13133
  scheme      = var.public ? "EXTERNAL" : "INTERNAL"

  # Google probes from these ranges: the first two for internal balancers, the first and the last two for external ones.
  health_cidrs = ["35.191.0.0/16", "130.211.0.0/22", "209.85.152.0/22", "209.85.204.0/22"]
}

resource "google_compute_address" "this" {
  name         = var.name
  region       = var.region
  address_type = local.scheme
  subnetwork   = var.public ? null : var.network.subnet
  labels       = var.tags
}

resource "google_compute_region_health_check" "this" {
  name                = var.name
  region              = var.region
  check_interval_sec  = 10
  timeout_sec         = 5
  healthy_threshold   = 2
  unhealthy_threshold = 3

  http_health_check {
    port         = local.health_port
    request_path = "/health"
  }
}

resource "google_compute_region_backend_service" "this" {
  name                            = var.name
  region                          = var.region
  load_balancing_scheme           = local.scheme
  network                         = var.public ? null : var.network.id
  protocol                        = "TCP"
  health_checks                   = [google_compute_region_health_check.this.id]
  connection_draining_timeout_sec = 30

  # An edge recognises only retries of requests that it received itself.
  session_affinity = "CLIENT_IP"

  dynamic "backend" {
    for_each = var.groups
    content {
      group          = backend.value
      balancing_mode = "CONNECTION"
    }
  }
}

resource "google_compute_forwarding_rule" "this" {
  name                  = var.name
  region                = var.region
  load_balancing_scheme = local.scheme
  ip_address            = google_compute_address.this.address
  ip_protocol           = "TCP"
  ports                 = var.ports
  backend_service       = google_compute_region_backend_service.this.id
  network               = var.public ? null : var.network.id
  subnetwork            = var.public ? null : var.network.subnet
  allow_global_access   = var.public ? null : true
  labels                = var.tags
}

# Packets keep the balancer's address as their destination, so this rule opens nothing on the machines' public addresses.
resource "google_compute_firewall" "clients" {
  name                    = "${var.name}-clients"
  project                 = var.network.project
  network                 = var.network.id
  priority                = 900
  source_ranges           = coalescelist(var.client_cidrs, var.network.cidrs)
  destination_ranges      = ["${google_compute_address.this.address}/32"]
  target_service_accounts = [var.service_account]

  allow {
    protocol = "tcp"
    ports    = var.ports
  }
}

resource "google_compute_firewall" "health" {
  name                    = "${var.name}-health"
  project                 = var.network.project
  network                 = var.network.id
  priority                = 900
  source_ranges           = local.health_cidrs
  target_service_accounts = [var.service_account]

  allow {
    protocol = "tcp"
    ports    = [local.health_port]
  }
}

output "host" {
  value = google_compute_address.this.address
}
