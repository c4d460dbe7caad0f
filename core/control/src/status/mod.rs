//! What an operator sees of the cluster.
//!
//! - `cluster_status` unites the reports of all cores, and `edge_reports` keeps those of edges.
//! - `warnings`, `gray_failures`, `divergence`, `backup` and `readiness` draw conclusions from
//!   them.
//! - `metrics` reports on the other nodes, and `edge_lags` measures how far the edges lag.

mod backup;
mod cluster_status;
mod divergence;
mod edge_lags;
mod edge_reports;
mod gray_failures;
pub(crate) mod metrics;
mod readiness;
mod warnings;

pub use cluster_status::{BackupProblem, ClusterStatus};
pub(crate) use edge_reports::{EdgeReport, EdgeReports};
pub(crate) use metrics::NodeMetrics;
pub(crate) use readiness::{
    best_survivor, can_be_rebuilt, can_change, furthest_replica, group_that_needs, has_quorum,
    is_heard,
};
