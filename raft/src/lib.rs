//! Replicates the shards of a store, and the state of the cluster, with openraft.
//!
//! ```text
//! proposer ── Consensus::propose ──▶ openraft ──▶ RaftLog: append ▸ sync ──▶ committed ──▶ state machine
//!           ◀─────────────── answers ─────────────────────────────────────────────────────┘
//! ```
//!
//! Each shard is a **group** of its own, and so is the state of the cluster ([`Meta`]). All groups of a node share one
//! log on disk, and each of its syncs. An entry is committed as soon as most members have it on disk. A group with one
//! member needs no election.
//!
//! - [`ReplicatedStore`] is a store whose shards are groups. [`RaftGroups`] takes its proposals.
//! - [`LinkedCore`] answers other nodes, and forms a cluster with the first of them. [`CoreService`] does the rest of
//!   its work.
//! - `group_log` is openraft's log storage, `shard_machine` its view of a shard.
//! - `group_node` says which cores hold which shard. A core without a replica passes entries on.
//! - [`Cluster`] asks the other cores how they are. [`ShardReads`] reads shards through them.
//! - `snapshots` copies a shard to a member that was away for long.

mod adapter;
mod cluster;

pub use adapter::network::CoreLinks;
pub use adapter::types::{Peer, Peers};
pub use cluster::core_service::CoreService;
pub use cluster::core_watch::CoreWatch;
pub use cluster::edge_reports::{EdgeReport, EdgeReports};
pub use cluster::linked_core::{FormError, LinkedCore, has_peers};
pub use cluster::meta::{EdgeMember, Meta, MetaAnswer, MetaCommand, MetaError, MetaState};
pub use cluster::node_id::node_id;
pub use cluster::raft_groups::{RaftGroups, ReplicatedStore};
pub use cluster::raft_node::RaftNode;
pub use cluster::shard_reads::{ShardReader, ShardReads};
pub use cluster::status::Cluster;
