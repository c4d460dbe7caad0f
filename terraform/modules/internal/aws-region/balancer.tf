# A layer-4 balancer that keeps each client at one machine. TLS passes through it.

locals {
  balancer    = var.layout.balancer
  health_port = 13133
  ports       = { for port in local.balancer.ports : tostring(port) => port }
  clients     = length(local.balancer.clients) == 0 ? { network = local.vpc_cidr } : local.balancer.clients
  backend     = merge(local.ports, { health = local.health_port })

  # The provider replaces a balancer that loses a subnet, and the new one has a name that no certificate has.
  balancer_zones   = concat(terraform_data.default_zones.input, local.zones)
  balancer_subnets = [for zone, subnet in local.subnets : subnet.id if contains(local.balancer_zones, zone)]
}

resource "aws_lb" "this" {
  region             = local.region
  name               = local.balancer.name
  load_balancer_type = "network"
  internal           = !local.balancer.public
  subnets            = local.balancer_subnets
  security_groups    = [aws_security_group.balancer.id]
  tags               = var.layout.tags

  # The balancer has an address in each zone. A client keeps to that of its own zone, from which all machines are reached.
  dns_record_client_routing_policy = "availability_zone_affinity"
  enable_cross_zone_load_balancing = true

  depends_on = [aws_route.internet]
}

resource "aws_lb_target_group" "this" {
  for_each             = local.ports
  region               = local.region
  name                 = "${local.balancer.name}-${each.key}"
  vpc_id               = local.vpc_id
  target_type          = "ip"
  protocol             = "TCP"
  port                 = each.value
  deregistration_delay = 30
  tags                 = var.layout.tags

  # An edge recognises only retries of requests that it received itself.
  stickiness {
    enabled = true
    type    = "source_ip"
  }

  # A stopping node closes its connections itself. A reset could lose a response, and the retry would count at another edge.
  target_health_state {
    enable_unhealthy_connection_termination = false
    unhealthy_draining_interval             = 60
  }

  # It must fail well within the shutdown delay that the module settings gives the nodes.
  health_check {
    protocol            = "HTTP"
    port                = local.health_port
    path                = "/health"
    matcher             = "200"
    interval            = 5
    timeout             = 4
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_target_group_attachment" "this" {
  for_each         = { for pair in setproduct(var.layout.nodes, keys(local.ports)) : join(" ", pair) => pair }
  region           = local.region
  target_id        = aws_network_interface.this[each.value[0]].private_ip
  target_group_arn = aws_lb_target_group.this[each.value[1]].arn
}

resource "aws_lb_listener" "this" {
  for_each          = local.ports
  region            = local.region
  load_balancer_arn = aws_lb.this.arn
  protocol          = "TCP"
  port              = each.value
  tags              = var.layout.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.this[each.key].arn
  }
}

resource "aws_security_group" "balancer" {
  region      = local.region
  name        = "${local.balancer.name}-balancer"
  description = "Tributary balancer"
  vpc_id      = local.vpc_id
  tags        = var.layout.tags
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  for_each          = { for pair in setproduct(keys(local.clients), keys(local.ports)) : join(" ", pair) => pair }
  region            = local.region
  security_group_id = aws_security_group.balancer.id
  description       = "Clients"
  cidr_ipv4         = local.clients[each.value[0]]
  ip_protocol       = "tcp"
  from_port         = each.value[1]
  to_port           = each.value[1]
}

resource "aws_vpc_security_group_egress_rule" "to_machines" {
  for_each                     = local.backend
  region                       = local.region
  security_group_id            = aws_security_group.balancer.id
  description                  = "To the machines"
  referenced_security_group_id = aws_security_group.machines.id
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

resource "aws_vpc_security_group_ingress_rule" "from_balancer" {
  for_each                     = local.backend
  region                       = local.region
  security_group_id            = aws_security_group.machines.id
  description                  = "From the balancer"
  referenced_security_group_id = aws_security_group.balancer.id
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

output "balancer" {
  value = { arn = aws_lb.this.arn, dns_name = aws_lb.this.dns_name, zone_id = aws_lb.this.zone_id }
}

output "balancer_identity" {
  description = "What decides whether the load balancer keeps its name."
  value       = { public = local.balancer.public, subnets = local.balancer_subnets }
}

output "host" {
  description = "The name under which clients reach the machines."
  value       = try(var.layout.dns_names[0], aws_lb.this.dns_name)
}
