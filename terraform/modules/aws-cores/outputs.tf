output "cluster" {
  description = "What the modules for edges need. It contains no secret."
  value       = merge(module.cluster.for_edges, { cloud = "aws", edge_access = aws_iam_role.edges.arn, edge_accounts = local.edge_accounts })
}

output "for_gcp_cores" {
  description = "The input `aws_cores` of the module gcp-cores."
  value       = { cluster = module.cluster.for_cores, access = { role_arn = one(aws_iam_role.gcp_cores[*].arn), audience = "${var.name}-core" } }
}

output "admin_addresses" {
  description = "The admin ports of all cores, for `tributary ctl --address`."
  value       = local.cluster.join
}

output "operator_secret_id" {
  description = "The secret into which the first core puts the operator key and the CA certificate."
  value       = local.cluster.operator_key
}

output "query_url" {
  description = "The URL of the web UI and of the Prometheus API in the first region."
  value       = local.query_url
}

output "load_balancers" {
  description = "For each region, its load balancer's `arn`, `dns_name` and `zone_id`, for a DNS record."
  value       = { for name, region in module.region : name => region.balancer }
}

output "backup_url" {
  description = "The URL of the backup. Keep a copy outside the state, for `restore_url`."
  value       = one(local.cluster.backup[*].url)
}

output "network_ids" {
  description = "The id of each region's network."
  value       = { for name, region in module.region : name => region.network_id }
}

output "security_group_ids" {
  description = "The id of the machines' security group in each region."
  value       = { for name, region in module.region : name => region.security_group_id }
}

output "instance_ids" {
  description = "The id of each instance, by the name of its core."
  value       = merge(values(module.instances)[*].ids...)
}

output "iam_role_arn" {
  description = "The ARN of the machines' role."
  value       = module.release.role.arn
}

output "grafana_data_source" {
  description = "A provisioning file for Grafana. It contains no secret."
  value       = templatefile("${path.module}/../internal/grafana.yaml.tftpl", { url = local.query_url })
}

output "release" {
  description = "The name of this archive with this configuration in `tributary ctl upgrade status`."
  value       = module.settings.release
}
