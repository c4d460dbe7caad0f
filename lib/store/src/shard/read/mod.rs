//! The queries on a view of a shard.

mod aggregates;
pub(crate) mod cardinality;
pub(crate) mod daily_bytes;
pub(crate) mod delta_columns;
mod dictionary;
#[cfg(feature = "testing")]
mod dump;
mod exemplars;
pub(crate) mod find;
pub(crate) mod history;
mod index_rows;
pub(crate) mod listing;
mod samples;
pub(crate) mod windows;
