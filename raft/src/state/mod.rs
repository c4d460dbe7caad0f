//! The cluster metadata and the states of rules, the commands that change them, and their encoding. No IO.

pub(crate) mod backup;
pub(crate) mod checkpoint;
pub(crate) mod cluster_metadata;
mod encoding;
#[cfg(test)]
mod encoding_test;
pub(crate) mod membership;
pub(crate) mod metadata_command;
#[cfg(test)]
mod metadata_command_test;
pub(crate) mod raft_group_id;
pub(crate) mod refusal;
pub(crate) mod registrations;
pub(crate) mod restored;
pub(crate) mod rollout;
pub(crate) mod rule_states;
pub(crate) mod settings;
pub(crate) mod topology;
