//! The task that serves one cursor, through all changes of its destination's settings.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::rounds::Rounds;
use super::scheduler::Scheduler;
use super::workspace::Workspace;
use crate::queue::{Cursor, QueueKey, QueueSet, TenantQueue};

/// How long a backlog whose destination was removed may make no progress before it is dropped.
/// Until then, a removal by mistake can be undone.
const KEEP_REMOVED: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The schedulers of the destinations that are configured.
pub(crate) type Schedulers = Vec<Arc<Scheduler>>;

pub(crate) struct Sender {
    pub(crate) queues: Arc<QueueSet>,
    pub(crate) queue: Arc<TenantQueue>,
    pub(crate) cursor: Arc<Cursor>,
    pub(crate) workspace: Arc<Workspace>,
}

impl Sender {
    /// Sends the queue's entries to the cursor's destination, and follows changes of that
    /// destination's settings. Returns when the queue or the cursor is removed.
    pub(crate) async fn run(self, mut schedulers: watch::Receiver<Schedulers>) {
        let mut last = None;
        loop {
            let configured = self.find(&schedulers.borrow_and_update());
            self.cursor.report_change(configured.is_none());
            last = configured.clone().or(last);
            let change = self.await_change(&mut schedulers, configured.as_ref());
            let should_continue = if configured.is_some() {
                self.send_until(last.as_ref(), change).await
            } else {
                self.finish(last.as_ref(), change).await
            };
            if !should_continue {
                return;
            }
        }
    }

    /// Waits until the settings of the cursor's destination change, which means that its scheduler
    /// is no longer `current`. Returns `false` if the queue is removed first.
    async fn await_change(
        &self,
        schedulers: &mut watch::Receiver<Schedulers>,
        current: Option<&Arc<Scheduler>>,
    ) -> bool {
        let closing = self.queue.closing();
        let has_changed = |schedulers: &Schedulers| {
            self.find(schedulers).as_ref().map(Arc::as_ptr) != current.map(Arc::as_ptr)
        };
        let change = async { schedulers.wait_for(has_changed).await.is_ok() };
        tokio::select! {
            biased;
            () = closing.requested() => false,
            should_continue = change => should_continue,
        }
    }

    /// The scheduler of the cursor's destination, or `None` if that was removed or no longer takes
    /// the queue's tenant and signal.
    fn find(&self, schedulers: &Schedulers) -> Option<Arc<Scheduler>> {
        let QueueKey { tenant, signal } = self.queue.key();
        schedulers
            .iter()
            .find(|scheduler| {
                scheduler.destination.name == self.cursor.destination()
                    && scheduler.destination.serves(*signal, tenant)
            })
            .cloned()
    }

    /// Sends the queue until the future `end` completes, and returns its result. Without a
    /// scheduler, it only waits for `end`.
    async fn send_until<T>(
        &self,
        scheduler: Option<&Arc<Scheduler>>,
        end: impl Future<Output = T>,
    ) -> T {
        let Some(scheduler) = scheduler else { return end.await };
        let Sender { queues, queue, cursor, workspace } = self;
        let access = &queues.options.access;
        let rounds =
            Rounds { queue, cursor, scheduler, workspace, access, is_ending: false.into() };
        Box::pin(rounds.run_until(end)).await
    }

    /// Drains a backlog whose destination was removed from the configuration. It is sent with the
    /// `last` settings that asked for it, since newer ones may name a server that must not get it.
    /// What cannot be sent is dropped and counted. Returns the result of `change` if that comes
    /// first, and otherwise `false`.
    async fn finish(
        &self,
        last: Option<&Arc<Scheduler>>,
        change: impl Future<Output = bool>,
    ) -> bool {
        if self.cursor.lacking().is_some() && self.cursor.metrics.removal_warnings.allows() {
            let QueueKey { tenant, signal } = self.queue.key();
            warn!(
                destination = self.cursor.destination(),
                tenant = tenant.as_str(),
                signal = signal.name(),
                "a destination was removed for data that still waits for it: what cannot be sent is dropped in ten minutes, unless it comes back"
            );
        }
        let mut change = pin!(change);
        let end = async {
            tokio::select! {
                biased;
                should_continue = &mut change => Some(should_continue),
                () = self.await_standstill() => None,
            }
        };
        if let Some(should_continue) = self.send_until(last, end).await {
            return should_continue;
        }
        tokio::select! {
            biased;
            should_continue = change => should_continue,
            () = self.queues.abandon(&self.queue, &self.cursor) => false,
        }
    }

    async fn await_standstill(&self) {
        let mut lacking = self.cursor.lacking();
        let mut since = Instant::now();
        while since.elapsed() < KEEP_REMOVED {
            sleep(POLL_INTERVAL).await;
            let latest = self.cursor.lacking();
            if latest != lacking {
                lacking = latest;
                since = Instant::now();
            }
        }
    }
}
