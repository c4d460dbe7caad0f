//! The API's limits with their defaults, and the server details that it reports. The limits on a
//! single request are in the table of `Limit`.

use std::sync::Arc;
use std::time::Duration;

use tributary_model::Labels;
use tributary_query::report::SlowQueries;
use tributary_time::Timestamp;

use crate::workers::Workers;

#[derive(Clone)]
pub struct Options {
    /// Maximum number of queries that run concurrently.
    pub max_running: usize,
    /// Maximum number of waiting queries. Further ones are rejected.
    pub max_waiting: usize,
    /// The most memory that all queries together may use, with their responses, in bytes.
    pub memory_bytes: usize,
    /// The threads that run queries. There must be more of them than `max_running`, or a small
    /// query may wait for a thread.
    pub workers: Workers,
    pub slow_queries: SlowQueries,
    /// Time in which a client has to send its form.
    pub form_timeout: Duration,
    /// The server's configuration as YAML, for `status/config`.
    pub configuration: String,
    /// The URL of each Alertmanager, with the tenants whose alerts it gets. An empty list means all
    /// tenants.
    pub alertmanagers: Vec<(String, Vec<String>)>,
    /// How long data is kept, for `status/flags` and `status/runtimeinfo`.
    pub retention: Arc<dyn Fn() -> String + Send + Sync>,
    /// The targets of the prober, for `targets`.
    pub targets: Arc<dyn Fn() -> Vec<ProbedTarget> + Send + Sync>,
    pub web_ui: WebUiSettings,
    /// If this API serves the local copy of an edge, a sentence that says so, which is added to
    /// each query's infos. `None` on a core.
    pub edge_view: Option<String>,
}

/// The settings that `status/web_ui` returns to the web UI.
#[derive(Clone, Default)]
pub struct WebUiSettings {
    pub otlp_http_port: u16,
    pub otlp_grpc_port: u16,
    pub trace_url: String,
    pub logs_url: String,
}

/// An endpoint that the node probes, with the result of the last probe.
#[derive(Clone, Debug, Default)]
pub struct ProbedTarget {
    pub job: String,
    pub scheme: &'static str,
    pub address: String,
    pub path: String,
    pub labels: Labels,
    pub interval: Duration,
    pub timeout: Duration,
    /// The result of the last probe: `up`, `down` or `unknown`.
    pub health: &'static str,
    pub last_error: String,
    pub last_probe: Option<Timestamp>,
    pub last_duration: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            max_running: 16,
            max_waiting: 64,
            memory_bytes: usize::MAX,
            workers: Workers::default(),
            slow_queries: SlowQueries::default(),
            form_timeout: Duration::from_secs(10),
            configuration: String::new(),
            alertmanagers: Vec::new(),
            retention: Arc::new(String::new),
            targets: Arc::new(Vec::new),
            web_ui: WebUiSettings::default(),
            edge_view: None,
        }
    }
}
