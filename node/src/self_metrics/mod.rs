//! The node's own metrics, on port 8888 in Prometheus's text format 0.0.4.
//!
//! Each component has its own metrics, and the node's [`Registry`] collects them. `probe` also
//! stores them as samples, while this port responds.

mod exposition;
pub(crate) mod memory;
pub(crate) mod process;
mod registry;

use std::io;

use axum::body::{Body, Bytes};
use axum::http::{Method, StatusCode, header};
use futures::stream;
pub use process::process;
pub use registry::Registry;
use tributary_access::Permission;
use tributary_http::{Methods, Routes};
use tributary_runtime::{Metric, metric_specs};

metric_specs! {
    /// Always 1. The label is the version of the running build.
    /// In the Collector: `target_info`, label `service_version`.
    Gauge "tributary_build_info" ["version"] => BUILD_INFO;
}

/// The routes of port 8888.
pub fn routes(registry: Registry) -> Routes {
    let not_found = "not found: this port has /metrics\n";
    metrics_route(registry)
        .map(|router| router.fallback(move || async move { (StatusCode::NOT_FOUND, not_found) }))
}

/// The route `/metrics`, for a port that has other routes too.
pub fn metrics_route(registry: Registry) -> Routes {
    let metrics = move |method: Method| {
        let registry = registry.clone();
        async move {
            let content_type = "text/plain; version=0.0.4; charset=utf-8";
            let body = if method == Method::HEAD {
                // The node's own probe asks only whether the port responds, so the metrics are not
                // collected. A stream keeps the response from claiming that their length is 0.
                Body::from_stream(stream::empty::<io::Result<Bytes>>())
            } else {
                Body::from(exposition::text(&registry.collect()))
            };
            ([(header::CONTENT_TYPE, content_type)], body)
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

pub fn build_info() -> Vec<Metric> {
    vec![BUILD_INFO.with_value(&[env!("CARGO_PKG_VERSION")], 1.0)]
}
