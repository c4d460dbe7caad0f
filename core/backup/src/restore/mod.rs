//! Restores a cluster, or single shards.
//!
//! A restore of the cluster is a rebuild of all its shards. `prepare` gives a new core the old
//! cluster metadata, in which that core is the only one and has the order to rebuild each shard.
//! `rebuild` carries out such orders, and `fill` reads the bucket.

pub(crate) mod fill;
pub(crate) mod prepare;
pub(crate) mod rebuild;
