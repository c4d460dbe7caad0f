//! The interface by which edges tell each other which traces their tail sampling keeps.

use async_trait::async_trait;

use crate::link::{ShareDecisions, SharedDecisions};

impl ShareDecisions {
    pub const BYTES_PER_DECISION: usize = 24;
}

#[async_trait]
pub trait DecisionRelay: Send + Sync + 'static {
    /// An error is the reason why the relay cannot be reached. The decisions may then be published
    /// or not.
    async fn share(&self, request: ShareDecisions) -> Result<SharedDecisions, String>;
}
