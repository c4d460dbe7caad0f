//! The configuration of the rules on one core.

use tokio::sync::watch;
use tributary_model::{Naming, Tenant};
use tributary_query::report::SlowQueries;
use tributary_runtime::Crash;
use tributary_time::Millis;

use super::alertmanager_target::AlertmanagerTarget;
use super::remote_write_target::RemoteWriteTarget;
use super::takeover::Takeover;
use crate::evaluation::WrapQuery;
use crate::template::External;

#[derive(Clone)]
pub struct Options {
    pub naming: Naming,
    pub external: External,
    /// The text of the built-in rule file with alerts about the cluster itself, and the tenant that
    /// has the cluster's own metrics.
    pub builtin_alerts: Option<(Tenant, &'static str)>,
    /// The number of rule queries, and reads of backfills and remote write, that may run at the
    /// same time. The queries of dashboards have a limit of their own.
    pub slots: usize,
    /// The number of points that one query or read of the evaluator may have.
    pub max_points: usize,
    /// How far back late data is healed, unless it is the backlog of an edge.
    pub max_healing_age: Millis,
    /// The memory in which the searches for incidents of all tenants keep their state.
    pub incidents_bytes: usize,
    /// See [`tributary_query::Options::prometheus_semantics`].
    pub prometheus_semantics: bool,
    pub wrap_query: WrapQuery,
    pub slow_queries: SlowQueries,
    /// The servers to which the evaluator sends alerts.
    pub alertmanagers: Vec<AlertmanagerTarget>,
    /// The servers to which the evaluator sends series.
    pub remote_write: Vec<RemoteWriteTarget>,
    /// Set only in the local copy of an edge: the period in which it is cut off from its cores, and
    /// so sends alerts in their place.
    pub takeover: Option<watch::Receiver<Takeover>>,
    /// The crash with which the previous process has ended, if rules have caused it.
    pub crash: Option<Crash>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            naming: Default::default(),
            external: Default::default(),
            builtin_alerts: None,
            slots: 4,
            max_points: 6_250_000,
            max_healing_age: Millis::DAY,
            incidents_bytes: 384 << 20,
            prometheus_semantics: false,
            wrap_query: |query, _| query,
            slow_queries: SlowQueries::default(),
            alertmanagers: Vec::new(),
            remote_write: Vec::new(),
            takeover: None,
            crash: None,
        }
    }
}
