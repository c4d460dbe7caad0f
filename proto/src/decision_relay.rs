//! The interface by which edges tell each other which traces their tail sampling keeps.

use async_trait::async_trait;

use crate::link::{ShareDecisions, SharedDecisions};

impl ShareDecisions {
    pub const BYTES_PER_DECISION: usize = 24;
}

#[async_trait]
pub trait DecisionRelay: Send + Sync + 'static {
    /// Publishes an edge's tail sampling decisions, and returns those that the relay has for it. An
    /// error is the reason why the relay cannot be reached. The decisions may or may not have been
    /// published then.
    async fn share(&self, request: ShareDecisions) -> Result<SharedDecisions, String>;
}
