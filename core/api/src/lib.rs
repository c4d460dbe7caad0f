//! Prometheus's HTTP API: <https://prometheus.io/docs/prometheus/latest/querying/api/>.
//!
//! ```text
//! request ─ guard ─▶ admission ─▶ parameters ─▶ engine ─ envelope ───▶ {"status":"success","data":…}
//!             └ counts errors, catches panics         any error ──────▶ {"status":"error","errorType":…}
//! ```
//!
//! * [`routes()`] declares each route once, with its permission. A handler gets the tenant of its
//!   request only through `TenantApi`.
//! * All errors have a JSON body, even for unknown paths. A metric counts them by reason.
//! * A handler that parses or reads anything runs on the workers, and only after `admission` has
//!   let its request in.
//! * Without `start` and `end`, `labels`, `label/…/values` and `series` search all stored data, as
//!   in Prometheus. With them, they search whole days.
//! * `latency_offset=0` returns the latest data, which may not be complete yet.
//! * Each admitted request has a report of its reads and its time. `stats=all` returns it, and
//!   `status/slow_queries` lists those of slow requests.
//! * `status/tsdb` returns the number of series, and how much memory and disk space the store uses.
//! * `services` and `causes` say what has changed, and why. Browser tabs share their responses.
//! * `admin/…` has operations on the store. Browsers can only use them from this port's own web UI.
//!
//! `tributary_query` evaluates the queries. The web UI at `/` is served by the crate `node`.

#[cfg(test)]
mod api_test;
mod extensions;
mod metrics;
mod options;
mod prometheus;
mod request;
mod request_counts;
mod routes;
#[cfg(feature = "schema")]
pub mod schema;
mod state;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
mod typescript_test;
mod workers;

pub use metrics::ApiMetrics;
pub use options::{Options, ProbedTarget, WebUiSettings};
pub use request_counts::RequestCounts;
pub use routes::routes;
pub use state::{Api, NewSource, Storage};
pub use workers::Workers;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[request_counts::SPECS, metrics::SPECS];
