//! The queries on a view of a shard.

mod aggregates;
pub(crate) mod cardinality;
mod content;
mod day_index;
pub(crate) mod delta_columns;
#[cfg(feature = "testing")]
mod dump;
mod exemplars;
pub(crate) mod find;
pub(crate) mod history;
mod index_rows;
mod label_fields;
pub(crate) mod listing;
pub(crate) mod operation_sums;
mod presence;
mod samples;
pub(crate) mod sizes;
pub(crate) mod tenant_sizes;
pub(crate) mod windows;
