//! The admin API, generated from `tributary/admin/v1/admin.proto`. The feature `grpc` adds its
//! client and its server.
//!
//! Only the crates that serve or call this API depend on it, so a new field recompiles neither the
//! store, nor replication, nor the edge.

mod health;
pub mod json;

pub use health::{ClusterHealth, HealthLevel, ranges};

include!(concat!(env!("OUT_DIR"), "/tributary.admin.v1.rs"));

impl StatusResponse {
    /// The shards, the cluster metadata and the states of rules.
    pub fn raft_groups(&self) -> impl Iterator<Item = &ShardStatus> {
        self.shards.iter().chain(&self.metadata).chain(&self.rule_states)
    }
}

impl DiskStatus {
    /// Says when the disk will be full, in words that continue "the disk", such as "will be full in
    /// 3 days".
    pub fn forecast(self) -> String {
        match self.full_in_days {
            None if self.has_forecast => "will not fill at the current rate and retention".into(),
            None => "has no forecast before the first day of data has ended".into(),
            Some(0) => "will be full today".into(),
            Some(1) => "will be full in 1 day".into(),
            Some(days) => format!("will be full in {days} days"),
        }
    }
}

impl CorePhase {
    /// Describes how far a leaving core has got, such as "draining". It is `None` for a core that
    /// is not leaving.
    pub fn leaving(self) -> Option<&'static str> {
        match self {
            CorePhase::Member => None,
            CorePhase::SendingJournal => Some("draining, sending its journal"),
            CorePhase::Draining => Some("draining"),
            CorePhase::BeingReplaced => Some("being replaced"),
        }
    }
}

impl std::fmt::Debug for NodeCredentials {
    /// Prints only the node's name, so that the CA's private key is never logged.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCredentials").field("name", &self.name).finish_non_exhaustive()
    }
}
