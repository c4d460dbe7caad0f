//! The cluster metadata, and the commands that change it. No IO.

pub(crate) mod checked_json;
pub(crate) mod cluster_metadata;
pub(crate) mod membership;
pub(crate) mod metadata_command;
#[cfg(test)]
mod metadata_command_test;
pub(crate) mod raft_group_id;
pub(crate) mod registrations;
pub(crate) mod rollout;
pub(crate) mod rule_book;
pub(crate) mod settings;
pub(crate) mod topology;
