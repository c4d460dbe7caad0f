//! Adapts openraft: its types, log storage, network and state machine. An `Instance` is one start
//! of all of them.

pub(crate) mod activity;
pub(crate) mod instance;
pub(crate) mod local_replica;
pub(crate) mod log;
pub(crate) mod log_index;
pub(crate) mod machine;
pub(crate) mod metadata_replica;
pub(crate) mod network;
#[cfg(madsim)]
mod simulated_runtime;
mod supervised_runtime;
pub(crate) mod types;
