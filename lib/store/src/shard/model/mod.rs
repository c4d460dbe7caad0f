//! The data that the parts of a shard share: a view of the shard, what the view consists of, and
//! what the parts pass to each other.

pub(crate) mod active_series;
pub(crate) mod catalogue;
pub(crate) mod checkpoint;
pub(crate) mod contents;
pub(crate) mod damage;
pub(crate) mod entries;
pub(crate) mod error;
pub(crate) mod head;
pub(crate) mod index_cache;
pub(crate) mod index_part;
pub(crate) mod ingested_samples;
pub(crate) mod kept_listing;
pub(crate) mod lateness;
pub(crate) mod layouts;
pub(crate) mod options;
pub(crate) mod producers;
pub(crate) mod scrub_page;
pub(crate) mod tombstones;
pub(crate) mod view;
