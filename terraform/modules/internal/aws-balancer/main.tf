# A layer-4 balancer that keeps each client at one machine. TLS passes through it.

locals {
  health_port = 13133
  ports       = { for port in var.ports : tostring(port) => port }
  clients     = length(var.client_cidrs) == 0 ? { network = var.network.cidr } : { for cidr in toset(var.client_cidrs) : cidr => cidr }
  backend     = merge(local.ports, { health = local.health_port })
}

resource "aws_lb" "this" {
  region             = var.region
  name               = var.name
  load_balancer_type = "network"
  internal           = !var.public
  subnets            = var.network.subnets[*].id
  security_groups    = [aws_security_group.this.id]
  tags               = var.tags

  # The balancer has an address in each zone. A client keeps to that of its own zone, from which all machines are reached.
  dns_record_client_routing_policy = "availability_zone_affinity"
  enable_cross_zone_load_balancing = true
}

resource "aws_lb_target_group" "this" {
  for_each             = local.ports
  region               = var.region
  name                 = "${var.name}-${each.key}"
  vpc_id               = var.network.id
  target_type          = "ip"
  protocol             = "TCP"
  port                 = each.value
  deregistration_delay = 30
  tags                 = var.tags

  # An edge recognises only retries of requests that it received itself.
  stickiness {
    enabled = true
    type    = "source_ip"
  }

  health_check {
    protocol            = "HTTP"
    port                = local.health_port
    path                = "/health"
    matcher             = "200"
    interval            = 10
    timeout             = 5
    healthy_threshold   = 2
    unhealthy_threshold = 3
  }
}

resource "aws_lb_target_group_attachment" "this" {
  for_each         = { for pair in setproduct(keys(var.machines), keys(local.ports)) : join(" ", pair) => pair }
  region           = var.region
  target_id        = var.machines[each.value[0]].private_address
  target_group_arn = aws_lb_target_group.this[each.value[1]].arn
}

resource "aws_lb_listener" "this" {
  for_each          = local.ports
  region            = var.region
  load_balancer_arn = aws_lb.this.arn
  protocol          = "TCP"
  port              = each.value
  tags              = var.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.this[each.key].arn
  }
}

resource "aws_security_group" "this" {
  region      = var.region
  name        = "${var.name}-balancer"
  description = "Tributary balancer"
  vpc_id      = var.network.id
  tags        = var.tags
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  for_each          = { for pair in setproduct(keys(local.clients), keys(local.ports)) : join(" ", pair) => pair }
  region            = var.region
  security_group_id = aws_security_group.this.id
  description       = "Clients"
  cidr_ipv4         = local.clients[each.value[0]]
  ip_protocol       = "tcp"
  from_port         = each.value[1]
  to_port           = each.value[1]
}

resource "aws_vpc_security_group_egress_rule" "to_machines" {
  for_each                     = local.backend
  region                       = var.region
  security_group_id            = aws_security_group.this.id
  description                  = "To the machines"
  referenced_security_group_id = var.machine_security_group
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

resource "aws_vpc_security_group_ingress_rule" "from_balancer" {
  for_each                     = local.backend
  region                       = var.region
  security_group_id            = var.machine_security_group
  description                  = "From the balancer"
  referenced_security_group_id = aws_security_group.this.id
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

output "host" {
  value = aws_lb.this.dns_name
}
