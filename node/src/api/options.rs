//! The API's limits, with their defaults, and what it tells of the server. The query engine has further limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone)]
pub struct Options {
    /// Maximum number of queries that run concurrently.
    pub max_running: usize,
    /// Maximum number of waiting queries. Further ones are rejected.
    pub max_waiting: usize,
    /// Maximum size of the form in a POST request. The query engine has a much lower limit for the query in it.
    pub max_form_bytes: usize,
    /// Time in which a client has to send its form.
    pub form_timeout: Duration,
    /// Maximum number of `match[]` parameters in a request. Each of them searches the index.
    pub max_selectors: usize,
    /// The server's configuration as YAML, for `status/config`.
    pub configuration: String,
    /// The URL of each Alertmanager, with the tenants whose alerts it gets. No tenant stands for all.
    pub alertmanagers: Vec<(String, Vec<String>)>,
    /// How long data is kept, for `status/flags` and `status/runtimeinfo`.
    pub retention: Arc<dyn Fn() -> String + Send + Sync>,
    /// The time up to which each region is complete, for `status/regions`.
    pub regions: Arc<dyn Fn() -> BTreeMap<String, i64> + Send + Sync>,
    pub page: PageSettings,
}

/// For `status/page`.
#[derive(Clone, Default)]
pub struct PageSettings {
    pub otlp_http_port: u16,
    pub otlp_grpc_port: u16,
    pub trace_url: String,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            max_running: 16,
            max_waiting: 64,
            max_form_bytes: 4 << 20,
            form_timeout: Duration::from_secs(10),
            max_selectors: 100,
            configuration: String::new(),
            alertmanagers: Vec::new(),
            retention: Arc::new(String::new),
            regions: Arc::new(BTreeMap::new),
            page: PageSettings::default(),
        }
    }
}
