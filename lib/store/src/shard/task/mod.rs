//! The task that owns a shard, and the handle through which others use it.

mod closed;
pub(crate) mod context;
pub(crate) mod handle;
pub(crate) mod open;
pub(crate) mod proposer;
pub(super) mod published_view;
mod replace;
pub(crate) mod replica;
pub(crate) mod request;
mod service;
pub(crate) mod shard_storage;
mod writer_slot;
mod writing;
