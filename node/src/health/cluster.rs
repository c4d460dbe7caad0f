//! The health of the whole cluster, as a core finds it by asking all others.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use tributary_admin_proto::ClusterHealth;
use tributary_control::ClusterStatus;

/// How long the cluster's health is cached. The health port needs no credentials, so all its
/// clients share one result.
const MAX_AGE: Duration = Duration::from_secs(1);

pub(super) struct ClusterCheck {
    status: ClusterStatus,
    last: Mutex<Option<(ClusterHealth, Instant)>>,
}

impl ClusterCheck {
    pub(super) fn new(status: ClusterStatus) -> Self {
        ClusterCheck { status, last: Mutex::default() }
    }

    pub(super) async fn health(&self) -> ClusterHealth {
        let mut last = self.last.lock().await;
        if let Some((health, _)) = last.as_ref().filter(|(_, at)| at.elapsed() < MAX_AGE) {
            return health.clone();
        }
        let health = self.status.get().await.health();
        *last = Some((health.clone(), Instant::now()));
        health
    }
}
