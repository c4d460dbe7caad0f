//! Adapts openraft: its types, runtime, log storage, network and state machines.

pub(crate) mod log;
pub(crate) mod network;
pub(crate) mod runtime;
pub(crate) mod shard_machine;
pub(crate) mod types;
