output "cluster" {
  description = "What edges in other states need."
  value       = module.cores.cluster
}

output "admin_addresses" {
  description = "For connect.sh."
  value       = module.cores.admin_addresses
}

output "operator_secret_id" {
  description = "For connect.sh."
  value       = module.cores.operator_secret_id
}

output "query_url" {
  description = "The URL of the web UI and of the Prometheus API."
  value       = module.cores.query_url
}

output "backup_url" {
  description = "The URL of the backup, for restore_url."
  value       = module.cores.backup_url
}

output "release" {
  description = "For `tributary ctl upgrade status --wait --cores`."
  value       = module.cores.release
}

output "otlp_endpoints" {
  description = "For each region, the URLs for OTLP."
  value       = { for region, edges in module.edges : region => edges.otlp_endpoints }
}

output "grafana_data_source" {
  description = "A provisioning file for Grafana."
  value       = module.cores.grafana_data_source
}
