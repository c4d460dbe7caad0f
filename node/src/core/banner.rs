//! The text that a core prints once all ports answer.

use crate::demo::REGIONS;
use crate::process::Options;
use crate::process::ports::Ports;

pub(super) fn banner(command: &str, ports: &Ports, options: &Options) -> String {
    let Ports {
        otlp_grpc,
        otlp_http,
        api,
        api_second,
        self_metrics,
        span_metrics,
        health,
        admin,
        ..
    } = ports;
    let demo = match options.demo {
        Some(_) => {
            format!("\n  demo         traffic of a small shop in {}", REGIONS.join(" and "))
        }
        None => String::new(),
    };
    format!(
        "tributary {command} is ready. Data folder: {}
  OTLP         localhost:{otlp_grpc} (gRPC), localhost:{otlp_http} (HTTP)
  web page     http://localhost:{api}/
  query API    http://localhost:{api}/api/v1/, also on port {api_second}
  own metrics  http://localhost:{self_metrics}/metrics
  span metrics http://localhost:{span_metrics}/metrics, for Prometheus to scrape
  health       http://localhost:{health}/health/status
  admin        tributary ctl status --address localhost:{admin}{demo}
Send a span:
  otel-cli span --service hello --name first --endpoint http://localhost:{otlp_http}/v1/traces --protocol http/protobuf
Query it after at most 15 s:
  curl 'localhost:{api}/api/v1/query?query={}'",
        options.data.display(),
        options.config.names.naming().calls
    )
}
