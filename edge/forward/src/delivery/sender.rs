//! The task that serves one cursor, through all changes of its destination's settings.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::rounds::Rounds;
use super::scheduler::Scheduler;
use super::workspace::Workspace;
use crate::queue::{Cursor, QueueKey, QueueSet, TenantQueue};

/// How long a backlog that the configuration no longer asks for may make no progress. Until then, a
/// removal that was a mistake can be undone.
const KEEP_REMOVED: Duration = Duration::from_secs(600);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The schedulers of the destinations that are configured.
pub(crate) type Schedulers = Vec<Arc<Scheduler>>;

pub(crate) struct Sender {
    pub(crate) queues: Arc<QueueSet>,
    pub(crate) queue: Arc<TenantQueue>,
    pub(crate) cursor: Arc<Cursor>,
    pub(crate) workspace: Arc<Workspace>,
}

impl Sender {
    /// Runs until the queue or the cursor is removed. When the destinations change, what is in
    /// flight is sent again.
    pub(crate) async fn run(self, mut schedulers: watch::Receiver<Schedulers>) {
        let closing = self.queue.closing();
        let mut last = None;
        loop {
            let configured = self.find(&schedulers.borrow_and_update());
            self.cursor.report_change(configured.is_none());
            let goes_on = if let Some(scheduler) = configured {
                last = Some(scheduler);
                tokio::select! {
                    biased;
                    () = closing.requested() => false,
                    changed = schedulers.changed() => changed.is_ok(),
                    () = self.send(last.as_ref()) => false,
                }
            } else {
                let is_back = |all: &Schedulers| self.find(all).is_some();
                let comes_back = async { schedulers.wait_for(is_back).await.is_ok() };
                tokio::select! {
                    biased;
                    () = closing.requested() => false,
                    is_back = comes_back => is_back,
                    () = self.finish(last.take()) => false,
                }
            };
            if !goes_on {
                return;
            }
        }
    }

    /// The cursor's destination, if that still takes the queue's tenant and signal.
    fn find(&self, schedulers: &Schedulers) -> Option<Arc<Scheduler>> {
        let QueueKey { tenant, signal } = self.queue.key();
        let is_it = |scheduler: &&Arc<Scheduler>| {
            scheduler.destination.name == self.cursor.destination()
                && scheduler.destination.serves(*signal, tenant)
        };
        schedulers.iter().find(is_it).cloned()
    }

    /// Never returns. Without a destination, it only waits.
    async fn send(&self, scheduler: Option<&Arc<Scheduler>>) {
        let Some(scheduler) = scheduler else { return pending().await };
        let Sender { queues, queue, cursor, workspace } = self;
        let access = &queues.options.access;
        Box::pin(Rounds { queue, cursor, scheduler, workspace, access }.run()).await;
    }

    /// Ends a backlog that the configuration no longer asks for. It is sent with the `last`
    /// settings that asked for it, since newer ones may name a server that must not get it. What
    /// cannot be sent is dropped and counted.
    async fn finish(&self, last: Option<Arc<Scheduler>>) {
        if self.cursor.lacking().is_some() && self.cursor.metrics.removal_warnings.allows() {
            let QueueKey { tenant, signal } = self.queue.key();
            warn!(
                destination = self.cursor.destination(),
                tenant = tenant.as_str(),
                signal = signal.name(),
                "a destination was removed for data that still waits for it: what cannot be sent is dropped in ten minutes, unless it comes back"
            );
        }
        tokio::select! {
            biased;
            () = self.await_standstill() => {}
            () = self.send(last.as_ref()) => {}
        }
        self.queues.abandon(&self.queue, &self.cursor).await;
    }

    async fn await_standstill(&self) {
        let mut lacking = self.cursor.lacking();
        let mut since = Instant::now();
        while since.elapsed() < KEEP_REMOVED {
            sleep(LOOK_EVERY).await;
            let latest = self.cursor.lacking();
            if latest != lacking {
                lacking = latest;
                since = Instant::now();
            }
        }
    }
}
