output "edges" {
  description = "What the module for cores needs: each region's identity and machines."
  value       = module.settings.edges
}

output "otlp_endpoints" {
  description = "For each region, the URLs for OTLP over gRPC and HTTP, and the balancer to which DNS names must point."
  value       = module.settings.otlp_endpoints
}

output "release" {
  description = "The name of this archive with this configuration, for `tributary ctl upgrade status --wait --edges`."
  value       = module.inputs.release
}

output "network_ids" {
  description = "The id of each region's network, for a peering."
  value       = { for region, network in module.network : region => network.network.id }
}
