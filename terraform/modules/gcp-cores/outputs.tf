output "cluster" {
  description = "What the modules for edges need: the cores' addresses, and where each region's tokens are."
  value       = { cloud = "gcp", join = module.settings.join, tokens = local.edge_tokens }
}

output "query_balancer" {
  description = "The DNS name or address of the balancer for queries."
  value       = module.balancer.host
}

output "query_url" {
  description = "The URL of the web UI and of the Prometheus API."
  value       = module.settings.query_url
}

output "network_id" {
  description = "The id of the cores' network, for a peering."
  value       = module.network.network.id
}

output "grafana_data_source" {
  description = "A provisioning file for Grafana. It contains no secret."
  value       = module.settings.grafana_data_source
}

output "fetch_operator_key" {
  description = "Shell commands that write ./ca.pem and prepare the shell for `tributary ctl`."
  value       = module.settings.fetch_operator_key
}

output "add_on_premises_edge" {
  description = "The command that prints the install command for an edge at an on-premises site."
  value       = module.settings.add_on_premises_edge
}

output "upgrade_status" {
  description = "The command that waits until this archive and configuration are running."
  value       = module.settings.upgrade_status
}
