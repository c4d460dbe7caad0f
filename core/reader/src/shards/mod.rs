//! The one place that opens shards, retries reads, and asks other cores.
//!
//! ```text
//! 1. Open:  which core reads which shard, and which data is complete   once for each query and tenant
//! 2. Read:  series, labels, exemplars or sums of some shards           for each leaf of a tree
//! ```
//!
//! A core that was found in the first step also answers the second one, so that it has at least the
//! data that it has reported. If it is lost in between, the shards are opened again.

pub(crate) mod heavy;
pub(crate) mod lag;
pub(crate) mod open_shards;
pub(crate) mod remote;
pub(crate) mod shard_set;
pub(crate) mod tenant_shards;
pub(crate) mod wanted;
pub(crate) mod watermarks;
