//! Restores a cluster, or single shards.
//!
//! A restore of the cluster is a rebuild of all its shards. `prepare` checks the `plan`, and gives
//! a new core the old cluster metadata, in which that core is the only one and has the order to
//! rebuild each shard. The core does not serve until `finish` has had `rebuild` carry out all these
//! orders. `fill` reads the data.

mod fill;
pub(crate) mod finish;
pub(crate) mod pending;
mod plan;
pub(crate) mod prepare;
pub(crate) mod rebuild;
pub(crate) mod survivors;
mod takeover;
