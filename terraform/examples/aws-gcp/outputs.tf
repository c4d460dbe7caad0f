output "otlp_endpoints" {
  description = "For each region, the URLs for OTLP over gRPC and HTTP, and the balancer to which DNS names must point."
  value       = merge(module.aws_edges.otlp_endpoints, module.gcp_edges.otlp_endpoints)
}

output "query_url" {
  description = "The URL of the web UI and of the Prometheus API."
  value       = module.cores.query_url
}

output "network_ids" {
  description = "The networks of the cores and of each region's edges, for a peering."
  value       = { cores = module.cores.network_id, edges = merge(module.aws_edges.network_ids, module.gcp_edges.network_ids) }
}

output "grafana_data_source" {
  description = "A provisioning file for Grafana. It contains no secret."
  value       = module.cores.grafana_data_source
}

output "fetch_operator_key" {
  description = "Shell commands that write ./ca.pem and prepare the shell for `tributary ctl`."
  value       = module.cores.fetch_operator_key
}

output "add_on_premises_edge" {
  description = "The command that prints the install command for an edge at an on-premises site."
  value       = module.cores.add_on_premises_edge
}

output "upgrade_status" {
  description = "The command that waits until this archive and configuration are running."
  value       = "${module.cores.upgrade_status} --edges ${module.aws_edges.release}"
}
