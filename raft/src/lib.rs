//! Replicates the shards of a store, and the state of the cluster, with openraft.
//!
//! ```text
//! proposer ── Consensus::propose ──▶ openraft ──▶ RaftLog: append ▸ sync ──▶ committed ──▶ state machine
//!           ◀─────────────── answers ────────────────────────────────────────────────────┘
//! ```
//!
//! Each shard is a **Raft group** of its own, and so is the state of the cluster ([`Meta`]). All Raft groups of a core share
//! one log on disk, and each of its syncs. An entry is committed as soon as a majority has it on disk. A sole member needs no
//! election.
//!
//! - [`ReplicatedStore`] is a store whose shards are replicated. [`RaftGroups`] takes its proposals.
//! - [`LinkedCore`] forms a cluster with other cores. Once the data is open, [`CoreService`] answers edges and cores.
//! - [`Cluster`] asks the other cores for their status. [`ShardReads`] reads shards through them.
//!
//! The folder `adapter` implements the traits of openraft, and the folder `cluster` builds on it.

mod adapter;
mod cluster;
mod core_links;
mod meta_state;

pub use cluster::core_service::CoreService;
pub use cluster::core_watch::CoreWatch;
pub use cluster::edge_reports::{EdgeReport, EdgeReports};
pub use cluster::linked_core::{FormError, LinkedCore, has_peers};
pub use cluster::meta::{Meta, MetaError};
pub use cluster::node_id::node_id;
pub use cluster::raft_groups::RaftGroups;
pub use cluster::raft_node::RaftNode;
pub use cluster::replicated_store::ReplicatedStore;
pub use cluster::shard_reads::{ShardReader, ShardReads};
pub use cluster::status::Cluster;
pub use core_links::CoreLinks;
pub use meta_state::{EdgeMember, MetaAnswer, MetaCommand, MetaState};
