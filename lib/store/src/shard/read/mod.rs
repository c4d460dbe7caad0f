//! The queries on a view of a shard.

pub(crate) mod cardinality;
mod dictionary;
#[cfg(feature = "testing")]
mod dump;
mod exemplars;
pub(crate) mod find;
mod head_windows;
pub(crate) mod history;
pub(crate) mod precision;
mod samples;
