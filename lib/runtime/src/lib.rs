//! What every component needs in order to run, whatever its job is.
//!
//! - Time: [`Clock`], the [`ClusterClock`] of a core, and [`Backoff`] between retries. A request to
//!   a server outside the cluster ends with an [`Outcome`], which says whether to retry it.
//! - Tasks: a [`TaskGroup`] starts and supervises them, [`Shutdown`] tells them to stop, and
//!   [`off_runtime()`] keeps a long computation from stalling the others. A [`Suspect`] says whose
//!   work has crashed the process.
//! - Limits: a [`Budget`] of bytes or slots makes work wait, or refuses it. A [`CpuMeter`] adds up
//!   the CPU time of work.
//! - The node's own metrics: [`metrics!`] declares a [`Counter`], a [`Gauge`] or a [`Histogram`].

mod backoff;
mod budget;
mod clock;
mod cluster_clock;
mod cpu_meter;
mod histogram;
pub mod injected_bugs;
mod metric;
mod metric_spec;
mod off_runtime;
mod outcome;
mod shutdown;
mod suspect;
mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use backoff::Backoff;
pub use budget::{Budget, BudgetMetrics, NamedBudget, Permit, Share, fits_share};
pub use clock::{Clock, MAX_CLOCK_OFFSET, SystemClock};
pub use cluster_clock::ClusterClock;
pub use cpu_meter::CpuMeter;
pub use histogram::Histogram;
pub use metric::{Counter, Distribution, Gauge, Instrument, Metric, MetricSample, MetricValue};
pub use metric_spec::{Breakdown, MetricKind, MetricSpec};
pub use off_runtime::{off_runtime, off_runtime_if_large, poll_off_runtime};
pub use outcome::{Cause, Outcome};
pub use shutdown::Shutdown;
pub use suspect::{Crash, Suspect, SuspectGuard};
pub use task::{Task, TaskFailure, TaskGroup, catch_failure};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[MetricSpec]] = &[budget::SPECS, task::TaskMetrics::SPECS];
