//! The text that a core prints once all ports respond.

use tributary_access::KeyPolicy;

use crate::demo::REGIONS;
use crate::process::Process;

pub(super) fn banner(command: &str, process: &Process) -> String {
    let options = process.options();
    let endpoints = process.endpoints();
    let ports = endpoints.ports();
    let [grpc, http, admin, api_address] =
        [ports.otlp_grpc, ports.otlp_http, ports.admin, ports.api]
            .map(|port| endpoints.address(port));
    let [api, self_metrics, span_metrics] =
        [ports.api, ports.self_metrics, ports.span_metrics].map(|port| endpoints.url(port));
    let data = options.data.display();
    let api_victoriametrics = ports.api_victoriametrics.port;
    let health = endpoints.address(ports.health);
    let demo = match options.demo {
        Some(_) => format!("\n  demo         traffic of a small shop in {}", REGIONS.join(" and ")),
        None => String::new(),
    };
    let (credentials, next) = if endpoints.protection().keys == KeyPolicy::Optional
        && !endpoints.protection().has_tls()
    {
        let calls = options.config.span_metric_names.naming().calls;
        let next = format!(
            "Send a span:
  otel-cli span --service hello --name first --endpoint http://{http}/v1/traces --protocol http/protobuf
Query it after at most 15 s:
  curl '{api_address}/api/v1/query?query={calls}'"
        );
        (String::new(), next)
    } else {
        let next = format!(
            "Clients trust {data}/ca.pem, and get their API keys from 'tributary ctl key create': see docs/guides/tenants.md"
        );
        (format!(" --data {data}"), next)
    };
    format!(
        "tributary {command} is ready. Data folder: {data}
  OTLP         {grpc} (gRPC), {http} (HTTP)
  web UI       {api}/
  query API    {api}/api/v1/, also on port {api_victoriametrics}
  own metrics  {self_metrics}/metrics
  span metrics {span_metrics}/metrics, for Prometheus to scrape
  health       http://{health}/health/status
  admin        tributary ctl status --address {admin}{credentials}{demo}
{next}"
    )
}
