//! Replicates the shards of a store, and the cluster metadata, with openraft.
//!
//! ```text
//! proposer ── Consensus::propose ──▶ openraft ──▶ RaftLog: append ▸ sync ──▶ committed ──▶ state machine
//!           ◀────────────── responses ───────────────────────────────────────────────────┘
//! ```
//!
//! Each shard is a **Raft group** of its own, and so are the cluster metadata and the states of
//! rules. All Raft groups of a core share one log on disk, and each of its syncs. An entry is
//! committed as soon as a quorum has it on disk. A sole member elects itself.
//!
//! - [`LinkedCore`] bootstraps or joins a cluster. Once the data is open, [`ReplicaService`]
//!   answers the other members of the Raft groups.
//! - [`ReplicatedStore`] is a store whose shards are replicated. [`RaftGroups`] takes its
//!   proposals.
//! - [`Cluster`] is the interface for the other parts of a core. [`ShardReads`] reads shards
//!   through other cores.
//!
//! The cluster status, the requests of edges and what an operator does are in the crate `control`.
//!
//! The folders are layers, and each imports only from those below it:
//!
//! ```text
//! cluster        joining, and the interfaces for other crates and other cores
//! replication    the Raft groups: proposals, heartbeats, elections, copies, moving replicas
//! adapter        the traits of openraft
//! node           this core's id, the membership, and its links to the others
//! ```

mod adapter;
mod cluster;
mod error;
mod node;
mod replication;

pub use cluster::audit::{AuditScope, log_record};
pub use cluster::handle::Cluster;
pub use cluster::linked_core::LinkedCore;
pub use cluster::membership_error::MembershipError;
pub use cluster::replica_service::ReplicaService;
pub use cluster::shard_reads::{ShardReader, ShardReads};
pub use cluster::upkeep::maintain_membership;
pub use error::ReplicationError;
pub use node::core_condition::CoreCondition;
pub use node::core_links::CoreLinks;
pub use node::deletion_clock::DeletionTime;
pub use node::options::CoreOptions;
pub use node::raft_node::RaftNode;
pub use replication::applied_log::AppliedLog;
pub use replication::parked_replica::ParkedReplica;
pub use replication::raft_groups::{ChangeError, RaftGroups};
pub use replication::replicated_store::ReplicatedStore;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] =
    &[replication::metrics::SPECS, replication::metrics::ReplicationMetrics::SPECS];
