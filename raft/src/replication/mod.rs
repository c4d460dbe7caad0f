//! The Raft groups of a core.
//!
//! - `raft_group` is one Raft group as this core knows it, and `raft_groups` lists all. `proposals`
//!   brings entries to a leader.
//! - `runner` starts and stops openraft for a local replica. `copy` and `exports` are the two ends
//!   of a copy.
//! - `heartbeats` connects the cores, and `leaderships` is what a heartbeat says about one Raft
//!   group. `election` finds a leader, and `self_checks` notices when this core is not fit to be
//!   one.
//! - A leader moves replicas: `plan` decides on the next step, and `rebalance` takes it.
//! - `applied_log` is what the backup reads of a replica, and `parked_replica` what a rebuild
//!   writes.
//! - `replicated_store` runs all of that beside the store.

pub(crate) mod applied_log;
pub(crate) mod copy;
pub(crate) mod copy_error;
mod copy_limits;
pub(crate) mod election;
pub(crate) mod exports;
pub(crate) mod heartbeats;
pub(crate) mod leaderships;
mod log_budget;
pub(crate) mod metrics;
pub(crate) mod parked_replica;
pub(crate) mod plan;
pub(crate) mod proposals;
pub(crate) mod raft_group;
pub(crate) mod raft_groups;
pub(crate) mod rebalance;
pub(crate) mod replicated_store;
pub(crate) mod runner;
mod self_checks;
