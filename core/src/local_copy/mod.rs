//! The **local copy** of an edge: a core with one shard, which stores what the edge has received
//! lately, evaluates rules on it, and notifies while the edge is cut off (decision 0112).
//!
//! ```text
//! sequencer ─▶ outbox ─▶ the cores ─ rules, deletes ─┐
//!     └─▶ queue ─▶ feeding ─▶ the embedded core ◀────┴─ following
//!                                └─▶ API, web UI, Alertmanagers at the site
//! ```
//!
//! Nothing flows back from the copy, and nothing waits for it. A copy that fails starts again, and
//! one that fails twice, or takes too much space, is deleted first.

mod error;
mod feeding;
mod following;
mod host;
mod state;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_access::Access;
use tributary_disk::Files;
use tributary_edge::{CopyQueue, EdgeHandle, RemoteShards};
use tributary_metadata::RetentionPolicy;
use tributary_proto::link::Levels;
use tributary_rules::{Standby, Takeover};
use tributary_runtime::{Backoff, Clock, Shutdown, Task};

use self::error::CopyError;
use self::following::Follower;
pub use self::host::{CopyHost, CopySpace};
use self::state::SavedState;
use crate::running::{Core, CoreHandle};

/// The backoff before a failed local copy starts again. It doubles with each failure in a row.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// How long a local copy must have run before its next failure counts as a first failure, and not
/// as a repeated one.
const STABLE_AFTER: Duration = Duration::from_secs(600);
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// How long the edge may be short of memory before the copy is stopped. A shorter shortage comes
/// from a burst of requests.
const MAX_MEMORY_SHORTAGE: Duration = Duration::from_secs(10);
/// The time that expired data gets to leave the disk, before the retention is shortened again.
const SHORTEN_EVERY: Duration = Duration::from_secs(3600);

pub struct LocalCopy {
    pub host: Arc<dyn CopyHost>,
    pub edge: EdgeHandle,
    pub queue: Arc<CopyQueue>,
    pub cores: Arc<RemoteShards>,
    /// The tenants of the cluster, as the edge knows them.
    pub access: Arc<Access>,
    /// The edge's own data folder. It holds the state that has to outlive a deleted local copy, so
    /// that the copy can start again without the cores.
    pub files: Arc<dyn Files>,
    pub clock: Arc<dyn Clock>,
    pub retention_days: u64,
    pub max_bytes: u64,
    pub status: watch::Sender<CopyStatus>,
}

#[derive(Clone, Default)]
pub struct CopyStatus {
    /// The copy's embedded core, or `None` while the copy is not running.
    pub core: Option<CoreHandle>,
    /// The error with which the copy has last stopped. It is cleared when the copy runs again.
    pub failure: Option<String>,
    /// The error of the last request to the cores for updates, which is why the copy has no current
    /// rules. `None` if that request has succeeded.
    pub refusal: Option<String>,
    pub takeover: Takeover,
    pub used_bytes: u64,
}

impl LocalCopy {
    /// Runs the copy until a shutdown, and restarts it after failures. The shutdown has to come
    /// after the edge's last flush.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let copy = Arc::new(self);
            let standby = Arc::<Mutex<Standby>>::default();
            let mut backoff = BACKOFF;
            let mut has_failed = false;
            while !shutdown.is_requested() {
                let began = Instant::now();
                let core = copy.clone().run_core(standby.clone(), shutdown.clone());
                let attempt = Task::spawn("the local copy", core);
                let Err(error) = attempt.await.unwrap_or_else(|failure| Err(failure.into())) else {
                    return;
                };
                warn!("the local copy has stopped, and starts again: {error}");
                copy.status.send_modify(|status| {
                    status.core = None;
                    status.failure = Some(error.to_string());
                });
                let is_repeated = has_failed && began.elapsed() < STABLE_AFTER;
                has_failed = true;
                if !is_repeated {
                    backoff.reset();
                }
                if is_repeated || error.needs_new_copy() {
                    copy.delete().await;
                }
                tokio::select! {
                    () = shutdown.requested() => {}
                    () = sleep(backoff.next_delay()) => {}
                }
            }
        })
    }

    async fn delete(&self) {
        match self.host.delete().await {
            Ok(()) => {
                info!("the local copy was deleted");
                let saved = SavedState::load(&*self.files).await;
                SavedState { next_delete: None, ..saved }.save(&*self.files).await;
            }
            Err(error) => warn!(%error, "the local copy cannot be deleted"),
        }
    }

    fn run_core(
        self: Arc<Self>,
        standby: Arc<Mutex<Standby>>,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<(), CopyError>> {
        Box::pin(async move {
            self.check_space().await?;
            let follower = Follower::load(&self).await;
            let (environment, mut options) = self.host.open().await.map_err(CopyError::Open)?;
            options.member.shards = 1;
            options.member.levels = Levels::OF_LOCAL_COPIES;
            options.member.settings.retention = uniform_retention(self.retention_days);
            options.rules.takeover = Some(follower.takeover());
            options.standby = standby;
            let mut core = tokio::select! {
                started = Core::start(environment, options) => started?,
                () = shutdown.requested() => return Ok(()),
            };
            let handle = core.handle().clone();
            self.status.send_modify(|status| {
                status.core = Some(handle.clone());
                status.failure = None;
            });
            let ended = tokio::select! {
                ended = core.run() => ended.map_err(CopyError::from),
                ended = Box::pin(feeding::feed(&self, &handle.cluster, shutdown)) => ended,
                Err(error) = Box::pin(follower.run(&handle)) => Err(error),
                Err(error) = Box::pin(self.watch_over(&handle)) => Err(error),
            };
            self.status.send_modify(|status| status.core = None);
            let stopped = core.stop().await;
            ended.and(stopped.map_err(CopyError::from))
        })
    }

    /// Monitors the copy's resources, and fails if its shard has failed, memory is short, or it is
    /// too large. As it nears its size limit, it shortens the retention by a day at a time.
    async fn watch_over(&self, core: &CoreHandle) -> Result<(), CopyError> {
        let mut days = self.retention_days;
        let mut shorten_at = Instant::now();
        let mut had_memory = Instant::now();
        loop {
            if !self.host.is_short_of_memory() {
                had_memory = Instant::now();
            } else if had_memory.elapsed() >= MAX_MEMORY_SHORTAGE {
                return Err(CopyError::ShortOfMemory);
            }
            if !core.cluster.store().failed_shards().is_empty() {
                return Err(CopyError::Shard("see the log".into()));
            }
            let is_large = self.check_space().await? > self.max_bytes / 4 * 3;
            if is_large && days > 1 && Instant::now() >= shorten_at {
                days -= 1;
                shorten_at = Instant::now() + SHORTEN_EVERY;
                warn!(days, "the local copy keeps fewer days, to stay below local_copy.max_size");
                let from = core.control.settings.get();
                let mut to = from;
                to.retention = uniform_retention(days);
                core.control.settings.change(from, to, true).await.map_err(CopyError::change)?;
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Returns the size of the copy in bytes, or an error if it is too large or the disk is nearly
    /// full.
    async fn check_space(&self) -> Result<u64, CopyError> {
        let CopySpace { used_bytes, is_disk_nearly_full } = self.host.space().await;
        self.status.send_if_modified(|status| {
            status.used_bytes = used_bytes;
            false
        });
        if is_disk_nearly_full {
            return Err(CopyError::DiskNearlyFull);
        }
        if used_bytes > self.max_bytes {
            return Err(CopyError::TooLarge);
        }
        Ok(used_bytes)
    }
}

/// Returns a policy that keeps all resolutions for the same number of days, so that there are no
/// rollups.
fn uniform_retention(days: u64) -> RetentionPolicy {
    let kept = tributary_model::Duration::days(days);
    RetentionPolicy { raw: kept, minutes: kept, hours: kept, exemplars: kept, samples: kept }
}
