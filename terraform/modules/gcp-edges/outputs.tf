output "otlp_endpoints" {
  description = "The URLs for OTLP over gRPC and over HTTP."
  value       = { grpc = "https://${module.region.host}:4317", http = "https://${module.region.host}:4318" }
}

output "load_balancer" {
  description = "The load balancer's `id` and `address`, for a DNS record."
  value       = module.region.balancer
}

output "source_cidrs" {
  description = "The edges' addresses as ranges by name, for `allowed_cidrs` of the cores. If private edges reach public cores, give the addresses of their NAT instead."
  value       = { for name, machine in module.region.machines : name => "${machine.address}/32" }
}

output "network_id" {
  description = "The id of the network."
  value       = module.region.network.id
}

output "instance_ids" {
  description = "The id of each instance, by the name of its edge."
  value       = module.instances.ids
}

output "service_account_email" {
  description = "The email address of the machines' service account."
  value       = module.release.service_account.email
}

output "release" {
  description = "The name of this archive with this configuration in `tributary ctl upgrade status`."
  value       = module.settings.release
}
