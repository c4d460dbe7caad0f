//! The `status` paths that need no data.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;
use tributary_model::{Naming, rfc3339};

use crate::options::WebUiSettings;
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::state::Api;

/// Clients use the version to find out which features of Prometheus the server has. The other fields are part of its
/// format, and empty.
pub(crate) async fn build_info() -> Result<Response, ApiError> {
    let data = json!({
        "version": concat!("3.5.0+tributary.", env!("CARGO_PKG_VERSION")),
        "revision": "",
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    });
    success(data, &[], &[])
}

pub(crate) async fn config(State(api): State<Api>) -> Result<Response, ApiError> {
    success(json!({ "yaml": api.options().configuration }), &[], &[])
}

/// Those settings that are flags of Prometheus. Clients adapt their queries to them.
pub(crate) async fn flags(State(api): State<Api>) -> Result<Response, ApiError> {
    let query = api.engine().options();
    let seconds = |duration: Duration| format!("{}s", duration.as_secs());
    let data = json!({
        "query.lookback-delta": seconds(query.lookback),
        "query.max-concurrency": api.options().max_running.to_string(),
        "query.max-samples": query.max_samples.to_string(),
        "query.timeout": seconds(query.timeout),
        "storage.tsdb.retention.time": (api.options().retention)(),
        "web.enable-admin-api": "true",
        "web.enable-remote-write-receiver": "true",
    });
    success(data, &[], &[])
}

/// Without Prometheus's fields about its Go runtime.
pub(crate) async fn runtime_info(State(api): State<Api>) -> Result<Response, ApiError> {
    let started = rfc3339::format(api.started_ms());
    let folder = std::env::current_dir().unwrap_or_default();
    let data = json!({
        "startTime": started,
        "CWD": folder.to_string_lossy(),
        "serverTime": rfc3339::format(api.now_ms()),
        // The configuration is read once, at startup.
        "reloadConfigSuccess": true,
        "lastConfigTime": started,
        "storageRetention": (api.options().retention)(),
    });
    success(data, &[], &[])
}

/// What the web UI has to know about the server.
pub(crate) async fn page(State(api): State<Api>) -> Result<Response, ApiError> {
    let Naming { calls, latency, unit_ns, service, span_name, kind, status } =
        &api.storage().naming;
    let WebUiSettings { otlp_http_port, otlp_grpc_port, trace_url } = &api.options().web_ui;
    let data = json!({
        "otlpHttpPort": otlp_http_port,
        "otlpGrpcPort": otlp_grpc_port,
        "traceUrl": trace_url,
        "names": {
            "prefix": api.storage().naming.prefix(), "calls": calls, "latency": latency, "unitMs": *unit_ns as f64 / 1e6,
            "service": service, "spanName": span_name, "kind": kind, "status": status,
        },
        "functions": tributary_query::function_names(),
    });
    success(data, &[], &[])
}

/// Nothing is left to replay once the API answers.
pub(crate) async fn wal_replay() -> Result<Response, ApiError> {
    success(json!({ "min": 0, "max": 0, "current": 0 }), &[], &[])
}

pub(crate) async fn notifications() -> Result<Response, ApiError> {
    success(json!([]), &[], &[])
}
