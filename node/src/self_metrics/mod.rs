//! The node's own metrics, on port 8888 in Prometheus's text format 0.0.4.
//!
//! Each component has its own metrics, and the node's [`Registry`] collects them. `probe` also stores them as samples,
//! while this port answers.

mod exposition;
mod process;
mod registry;

use axum::http::{StatusCode, header};
pub use process::process;
pub use registry::Registry;
use tributary_access::Permission;
use tributary_http::{Methods, Routes};
use tributary_proto::{Metric, MetricValue};

/// The routes of port 8888.
pub fn routes(registry: Registry) -> Routes {
    let not_found = "not found: this port has /metrics\n";
    metrics_route(registry)
        .map(|router| router.fallback(move || async move { (StatusCode::NOT_FOUND, not_found) }))
}

/// The route `/metrics`, for a port that has other routes too.
pub fn metrics_route(registry: Registry) -> Routes {
    let metrics = move || {
        let registry = registry.clone();
        async move {
            let content_type = "text/plain; version=0.0.4; charset=utf-8";
            ([(header::CONTENT_TYPE, content_type)], exposition::text(&registry.collect()))
        }
    };
    Routes::default().route(
        Methods::Get,
        "/metrics",
        Permission::Observe,
        metrics,
        "Returns the node's own metrics.",
    )
}

/// A metric that is always 1. Its label is the version of the build.
pub fn build_info() -> Vec<Metric> {
    vec![Metric {
        name: "tributary_build_info",
        help: "The version of the running build.",
        labels: vec![("version", env!("CARGO_PKG_VERSION").to_owned())],
        value: MetricValue::Gauge(1.0),
    }]
}
