//! What knows the cluster: its cores, its state, and which core holds which shard.

pub(crate) mod core_service;
pub(crate) mod core_watch;
pub(crate) mod edge_reports;
pub(crate) mod linked_core;
pub(crate) mod meta;
pub(crate) mod metrics;
pub(crate) mod node_id;
pub(crate) mod raft_groups;
pub(crate) mod raft_node;
pub(crate) mod shard_answers;
pub(crate) mod shard_copy;
pub(crate) mod shard_reads;
pub(crate) mod shard_runner;
pub(crate) mod status;
