//! What the other crates use of replication.
//!
//! - `linked_core` finds a core's cluster at startup: it bootstraps one, or joins one. `upkeep`
//!   keeps the core's entry in the membership up to date afterwards.
//! - `handle` is the interface to the Raft groups and to the other cores.
//! - `replica_service` answers the requests of other cores for the local replicas. `shard_reads`
//!   reads the replicas of other cores.

pub(crate) mod audit;
pub(crate) mod handle;
pub(crate) mod linked_core;
pub(crate) mod membership_error;
mod new_cluster;
mod producers;
pub(crate) mod replica_service;
pub(crate) mod shard_reads;
pub(crate) mod upkeep;
