output "cluster" {
  description = "What the modules for edges need. It contains no secret. It is null with `aws_cores`."
  value       = one([for cluster in module.cluster : merge(cluster.for_edges, { cloud = "gcp", edge_access = one(google_iam_workload_identity_pool.edges[*].name), edge_accounts = var.edge_accounts })])
}

output "cores" {
  description = "The input `gcp_cores` of the module aws-cores."
  value       = { machines = local.machines, service_account = module.release.service_account.id }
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
  description = "For each region, its load balancer's `id` and `address`, for a DNS record."
  value       = { for name, region in module.region : name => region.balancer }
}

output "backup_url" {
  description = "The URL of the backup. Keep a copy outside the state, for `restore_url`."
  value       = one(local.cluster.backup[*].url)
}

output "network_ids" {
  description = "The id of each region's network."
  value       = { for name, region in module.region : name => region.network.id }
}

output "instance_ids" {
  description = "The id of each instance, by the name of its core."
  value       = merge(values(module.instances)[*].ids...)
}

output "service_account_email" {
  description = "The email address of the machines' service account."
  value       = module.release.service_account.email
}

output "grafana_data_source" {
  description = "A provisioning file for Grafana. It contains no secret."
  value       = templatefile("${path.module}/../internal/grafana.yaml.tftpl", { url = local.query_url })
}

output "release" {
  description = "The name of this archive with this configuration in `tributary ctl upgrade status`."
  value       = module.settings.release
}
