//! The state of the cluster, and the rules by which it changes. No IO.

pub(crate) mod checked_json;
pub(crate) mod enrolments;
pub(crate) mod meta_command;
#[cfg(test)]
mod meta_command_test;
pub(crate) mod meta_state;
pub(crate) mod raft_group_id;
pub(crate) mod rollout;
pub(crate) mod roster;
pub(crate) mod rule_book;
pub(crate) mod settings;
pub(crate) mod topology;
