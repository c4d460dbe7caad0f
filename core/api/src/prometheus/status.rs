//! The `status` paths that need no data.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use serde::Serialize;
use tributary_model::{Naming, rfc3339};
use ts_rs::TS;

use crate::options::WebUiSettings;
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::state::Api;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct BuildInfo<'a> {
    version: &'a str,
    revision: &'a str,
    branch: &'a str,
    build_user: &'a str,
    build_date: &'a str,
    go_version: &'a str,
    features: BTreeMap<&'a str, &'a str>,
}

#[derive(Serialize)]
struct Configuration<'a> {
    yaml: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RuntimeInfo<'a> {
    start_time: &'a str,
    #[serde(rename = "CWD")]
    cwd: &'a str,
    server_time: String,
    reload_config_success: bool,
    last_config_time: &'a str,
    storage_retention: String,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerSettings<'a> {
    otlp_http_port: u16,
    otlp_grpc_port: u16,
    trace_url: &'a str,
    logs_url: &'a str,
    names: MetricNames<'a>,
    functions: Vec<&'a str>,
    /// A notice for the web UI that this server is an edge and shows only its own data. It is null
    /// on other servers.
    edge_view: Option<&'a str>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
struct MetricNames<'a> {
    /// What the names of all metric families begin with.
    prefix: &'a str,
    calls: &'a str,
    latency: &'a str,
    unit_ms: f64,
    service: &'a str,
    span_name: &'a str,
    kind: &'a str,
    status: &'a str,
}

#[derive(Serialize)]
struct WalReplay {
    min: u64,
    max: u64,
    current: u64,
}

/// Returns the build information. Clients use its version to find out which features of Prometheus
/// the server has. Most other fields are only part of the format, and empty.
pub(crate) async fn build_info(State(api): State<Api>) -> Result<Response, ApiError> {
    let version = concat!("3.5.0+tributary.", env!("CARGO_PKG_VERSION"));
    // Grafana lets its users edit rules if it finds this field of Mimir.
    let has_ruler = api.options().edge_view.is_none();
    let features = BTreeMap::from([("ruler_config_api", if has_ruler { "true" } else { "false" })]);
    success(BuildInfo { version, features, ..BuildInfo::default() }, &[], &[])
}

pub(crate) async fn config(State(api): State<Api>) -> Result<Response, ApiError> {
    success(Configuration { yaml: &api.options().configuration }, &[], &[])
}

/// Returns the settings that correspond to flags of Prometheus. Clients adapt their queries to
/// them.
pub(crate) async fn flags(State(api): State<Api>) -> Result<Response, ApiError> {
    let query = api.engine().options();
    let seconds = |duration: Duration| format!("{}s", duration.as_secs());
    let data = BTreeMap::from([
        ("query.lookback-delta", seconds(query.lookback)),
        ("query.max-concurrency", api.options().max_running.to_string()),
        ("query.max-samples", query.max_samples.to_string()),
        ("query.timeout", seconds(query.timeout)),
        ("storage.tsdb.retention.time", (api.options().retention)()),
        ("web.enable-admin-api", "true".into()),
        ("web.enable-remote-write-receiver", "true".into()),
    ]);
    success(data, &[], &[])
}

/// Returns runtime information, without Prometheus's fields about the Go runtime.
pub(crate) async fn runtime_info(State(api): State<Api>) -> Result<Response, ApiError> {
    let started = rfc3339::format(api.started());
    let folder = std::env::current_dir().unwrap_or_default();
    let data = RuntimeInfo {
        start_time: &started,
        cwd: &folder.to_string_lossy(),
        server_time: rfc3339::format(api.now()),
        // The configuration is read once, at startup.
        reload_config_success: true,
        last_config_time: &started,
        storage_retention: (api.options().retention)(),
    };
    success(data, &[], &[])
}

/// Returns the server's settings that the web UI needs.
pub(crate) async fn web_ui(State(api): State<Api>) -> Result<Response, ApiError> {
    let Naming { calls, latency, unit_ns, service, span_name, kind, status, .. } =
        &api.storage().naming;
    let WebUiSettings { otlp_http_port, otlp_grpc_port, trace_url, logs_url } =
        &api.options().web_ui;
    let data = ServerSettings {
        otlp_http_port: *otlp_http_port,
        otlp_grpc_port: *otlp_grpc_port,
        trace_url,
        logs_url,
        names: MetricNames {
            prefix: api.storage().naming.prefix(),
            calls,
            latency,
            unit_ms: *unit_ns as f64 / 1e6,
            service,
            span_name,
            kind,
            status,
        },
        functions: tributary_query::function_names(),
        edge_view: api.options().edge_view.as_deref(),
    };
    success(data, &[], &[])
}

/// Reports the progress of the WAL replay, as Prometheus does. It is always finished, since the API
/// only starts after it.
pub(crate) async fn wal_replay() -> Result<Response, ApiError> {
    success(WalReplay { min: 0, max: 0, current: 0 }, &[], &[])
}

pub(crate) async fn notifications() -> Result<Response, ApiError> {
    success([(); 0], &[], &[])
}
