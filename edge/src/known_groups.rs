//! The file `known-groups`: the ids of the groups that the edge has had today or yesterday. With
//! it, a restart does not turn them into overflow while their tenant or service is at a limit.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tracing::{debug, warn};
use tributary_disk::Files;
use tributary_otlp::GroupTable;
use tributary_runtime::{Clock, Shutdown};
use tributary_time::{Millis, Timestamp};

/// The minimum time between two saves of the file. After a crash, the journal usually has the newer
/// groups.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// The maximum average rate at which the file is written. So a large file is saved less often: one
/// with 250,000 groups every 40 seconds.
const BYTES_PER_SECOND: usize = 50_000;

pub(crate) struct KnownGroupsFile {
    pub(crate) dir: String,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) groups: Arc<GroupTable>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl KnownGroupsFile {
    pub(crate) async fn load(&self) -> tributary_disk::Result<()> {
        let path = self.path();
        if self.files.read(&path).await?.is_some_and(|stored| !self.groups.load_known(&stored)) {
            warn!("the file {path} is damaged, so the edge treats all label sets as new");
        }
        Ok(())
    }

    /// Periodically saves the ids of the edge's groups to the file if they have changed, and a last
    /// time when the edge stops.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let mut saved = None;
        let mut pause = MIN_PAUSE;
        let mut is_stopping = false;
        while !is_stopping {
            is_stopping = timeout(pause, shutdown.requested()).await.is_ok();
            let day = (self.clock.now() - Timestamp::EPOCH) / Millis::DAY;
            let state = Some((day, self.groups.read().next_number()));
            if state == saved || self.groups.is_empty() {
                continue;
            }
            let encoded = self.groups.encode_known(day);
            pause = MIN_PAUSE.max(Duration::from_secs((encoded.len() / BYTES_PER_SECOND) as u64));
            match self.files.replace(&self.path(), encoded.into()).await {
                Ok(()) => saved = state,
                Err(error) => debug!(%error, "the known label sets cannot be saved; will retry"),
            }
        }
    }

    fn path(&self) -> String {
        format!("{}/known-groups", self.dir)
    }
}
