//! The interface by which an edge asks the cores which replica of an HA pair is elected.

use std::time::Duration;

use async_trait::async_trait;

use crate::link::{ElectReplicas, ElectedReplica, ElectedReplicas};

#[async_trait]
pub trait ReplicaElector: Send + Sync + 'static {
    /// Asks the cores which replica is elected for each candidate's HA pair. The response has one
    /// element for each candidate. An error is the reason why the cores cannot decide now.
    async fn elect(&self, request: ElectReplicas) -> Result<ElectedReplicas, String>;
}

impl ElectedReplica {
    /// The age of an HA pair's election at which the next request of the elected replica renews it.
    pub const RENEW_AFTER: Duration = Duration::from_secs(15);
    /// How long an HA pair's election may go without a renewal before the other replica can take
    /// over.
    pub const FAILOVER_AFTER: Duration = Duration::from_secs(30);

    /// The time since the election was last renewed.
    pub fn age(&self) -> Duration {
        Duration::from_millis(self.age_ms)
    }
}
