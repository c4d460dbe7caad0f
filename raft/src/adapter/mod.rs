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
#[cfg(test)]
mod openraft_test;
#[cfg(madsim)]
mod simulated_runtime;
#[cfg(test)]
mod storage_test;
mod supervised_runtime;
#[cfg(test)]
pub(crate) mod test_member;
pub(crate) mod types;
