//! Adapts openraft: its types, runtime, log storage, network and state machines. Nothing here imports from `cluster`.

pub(crate) mod activity;
pub(crate) mod lifecycle;
pub(crate) mod log;
pub(crate) mod meta_machine;
pub(crate) mod network;
pub(crate) mod runtime;
pub(crate) mod shard_machine;
pub(crate) mod types;
