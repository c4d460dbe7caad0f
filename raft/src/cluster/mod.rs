//! What knows the cluster: its cores, its state, and which core holds which shard.
//!
//! - Replication: `raft_group` takes the proposals for one Raft group, `raft_groups` lists those of the shards, and `meta` is
//!   that of the cluster's state. `shard_runner` starts and stops openraft for a replica. `shard_copy` and `shard_exports`
//!   are the two ends of a copy.
//! - Other nodes: `linked_core` forms the cluster, and `core_service` answers requests. `status`, `core_watch` and
//!   `shard_reads` ask the other cores.

pub(crate) mod core_service;
pub(crate) mod core_watch;
pub(crate) mod edge_reports;
pub(crate) mod linked_core;
pub(crate) mod meta;
pub(crate) mod metrics;
pub(crate) mod node_id;
pub(crate) mod raft_group;
pub(crate) mod raft_groups;
pub(crate) mod raft_node;
pub(crate) mod replicated_store;
pub(crate) mod shard_copy;
pub(crate) mod shard_exports;
pub(crate) mod shard_reads;
pub(crate) mod shard_runner;
pub(crate) mod status;
