//! The cluster as a whole.
//!
//! - `linked_core` finds a core's cluster at startup: it bootstraps one, or joins one.
//! - `core_service` answers other cores, and `edge_service` answers edges. `shard_reads` reads through other cores.
//! - `handle` has what an operator does, and `status` and `warnings` what an operator sees. `upkeep` is what a core does
//!   without being asked. `usage` adds up what tenants use. `metrics` reports on the other nodes.
//! - `backup_status` is what an operator sees of the backup, and `rebuilds` chooses the core that rebuilds a lost shard.
//! - `relay` passes the decisions of tail sampling from edge to edge.

pub(crate) mod backup_status;
pub(crate) mod core_service;
pub(crate) mod edge_reports;
pub(crate) mod edge_service;
pub(crate) mod handle;
pub(crate) mod linked_core;
pub(crate) mod membership_error;
pub(crate) mod metrics;
pub(crate) mod readiness;
pub(crate) mod rebuilds;
pub(crate) mod relay;
pub(crate) mod shard_reads;
pub(crate) mod status;
pub(crate) mod upkeep;
pub(crate) mod usage;
pub(crate) mod warnings;
