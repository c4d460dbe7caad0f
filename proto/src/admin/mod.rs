//! The admin API, generated from `tributary/admin/v1/admin.proto`. The feature `grpc` adds its client and its server.

pub mod json;

pub use crate::generated::admin::v1::*;

impl StatusAnswer {
    /// The shards, the cluster metadata and the states of rules.
    pub fn raft_groups(&self) -> impl Iterator<Item = &ShardStatus> {
        self.shards.iter().chain(&self.state).chain(&self.rule_states)
    }
}

impl std::fmt::Debug for NodeCredentials {
    /// Leaves the CA's private key out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCredentials").field("name", &self.name).finish_non_exhaustive()
    }
}
