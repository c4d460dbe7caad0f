//! The objects in a bucket. Nothing here knows a running cluster.

pub(crate) mod bucket;
pub(crate) mod chain;
pub(crate) mod key;
pub(crate) mod log_object;
pub(crate) mod log_tail;
pub(crate) mod metadata_object;
pub(crate) mod names;
pub(crate) mod restore_record;
pub(crate) mod retention;
pub(crate) mod selection;
