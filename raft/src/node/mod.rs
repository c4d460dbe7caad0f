//! This core among the others: its id, the cluster's membership, and its links. Nothing here knows
//! openraft.
//!
//! The heartbeats also show gray failures: `link_health` finds a bad link, `slowness` a slow core,
//! `cluster_time` and `deletion_clock` a wrong clock, and `progress` and `revert_detection` a data
//! folder that has gone back in time.

mod cluster_time;
pub(crate) mod core_condition;
pub(crate) mod core_links;
pub(crate) mod deletion_clock;
mod isolation;
mod link_health;
pub(crate) mod node_file;
pub(crate) mod options;
pub(crate) mod peer;
pub(crate) mod peer_report;
mod progress;
pub(crate) mod raft_node;
pub(crate) mod restore_file;
mod revert_detection;
pub(crate) mod slowness;
