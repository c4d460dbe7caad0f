//! The position of one destination in one queue, which the writer, the sender and evictions share.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{info, warn};
use tributary_access::Account;
use tributary_runtime::Gauge;
use tributary_time::Timestamp;
use tributary_wal::Index;

use super::progress::{Bookmark, Plan, Progress};
use crate::destination_metrics::{Backlog, DestinationMetrics, DropReason};

const QUEUE_FULL: &str =
    "the queue has reached forwarding.max_size, and this tenant has the most in it";
const REMOVED: &str = "the destination was removed, or no longer takes this tenant or signal";

pub(crate) struct Cursor {
    pub(crate) metrics: Arc<DestinationMetrics>,
    account: Arc<Account>,
    progress: Mutex<Progress>,
    /// Wakes the sender when there may be entries to send: after an append, an eviction, or the end
    /// of an attempt.
    changed: Notify,
    status: Mutex<Status>,
    pub(super) backlog_bytes: Gauge,
}

#[derive(Default)]
struct Status {
    problem: Option<String>,
    has_warned: bool,
    /// Whether the configuration no longer has the destination for this tenant and signal.
    is_removed: bool,
}

/// A guard for one attempt to send a batch of queue entries. If it is dropped before the batch is
/// done, the rest of the batch is sent again later.
pub(crate) struct Attempt {
    cursor: Arc<Cursor>,
    batch: Index,
}

impl Cursor {
    pub(super) fn new(
        metrics: Arc<DestinationMetrics>,
        account: Arc<Account>,
        backlog: Range<Index>,
    ) -> Arc<Self> {
        Arc::new(Cursor {
            metrics,
            account,
            progress: Progress::new(backlog).into(),
            changed: Notify::new(),
            status: Mutex::default(),
            backlog_bytes: Gauge::default(),
        })
    }

    /// The name of the destination.
    pub(crate) fn destination(&self) -> &str {
        &self.metrics.name
    }

    /// The range of indexes that contains the destination's unsent entries, or `None` if it has
    /// none.
    pub(crate) fn lacking(&self) -> Option<Range<Index>> {
        self.progress.lock().backlog()
    }

    pub(crate) fn has_unread(&self) -> bool {
        self.progress.lock().has_unread()
    }

    /// The entries that the sender should read next, or `None` if there are none for now. `window`
    /// is its maximum number of unfinished batches.
    pub(crate) fn plan(&self, window: usize) -> Option<Plan> {
        self.progress.lock().plan(window)
    }

    pub(crate) async fn await_plan(&self, window: usize) -> Plan {
        loop {
            if let Some(plan) = self.plan(window) {
                return plan;
            }
            self.changed.notified().await;
        }
    }

    /// Marks the entries from `plan.start` up to `read_end` as in flight, and returns the guard for
    /// that attempt. Returns `None` if some of them were evicted after the plan was made.
    pub(crate) fn begin(
        self: &Arc<Self>,
        plan: &Plan,
        read_end: Index,
        arrival: Option<Timestamp>,
    ) -> Option<Attempt> {
        let batch = self.progress.lock().begin(plan, read_end, arrival)?;
        Some(Attempt { cursor: self.clone(), batch })
    }

    pub(crate) fn count_dropped(&self, reason: DropReason, items: u64, detail: &str) {
        self.metrics.count_dropped(&self.account, reason, items, detail);
    }

    /// Records why the destination takes no data, and logs it. The `reason` is shown to anyone who
    /// asks for the node's health. The `detail` is only logged.
    pub(crate) fn report_failure(&self, reason: String, detail: &str) {
        let mut status = self.status.lock();
        if !status.has_warned && self.metrics.failure_warnings.allows() {
            status.has_warned = true;
            let destination = self.destination();
            let tenant = self.account.tenant.as_str();
            warn!(
                destination,
                tenant, detail, "data waits in the queue for a destination: {reason}"
            );
        }
        status.problem = Some(reason);
    }

    pub(crate) fn report_recovery(&self) {
        let mut status = self.status.lock();
        status.problem = None;
        if std::mem::take(&mut status.has_warned) {
            let tenant = self.account.tenant.as_str();
            info!(destination = self.destination(), tenant, "a destination takes data again");
        }
    }

    /// Records that the configuration has changed, and clears the last failure, which the change
    /// may have fixed.
    pub(crate) fn report_change(&self, is_removed: bool) {
        let mut status = self.status.lock();
        status.problem = None;
        status.is_removed = is_removed;
    }

    pub(super) fn backlog(&self) -> Option<Backlog> {
        self.lacking()?;
        let since = self.progress.lock().backlog_since();
        let bytes = self.backlog_bytes.get();
        let status = self.status.lock();
        if status.is_removed {
            return Some(Backlog { bytes, since, ..Backlog::default() });
        }
        let moving_bytes = status.problem.is_none().then_some(bytes);
        Some(Backlog { bytes, moving_bytes, since, problem: status.problem.clone() })
    }

    pub(super) fn add_entry(&self, index: Index, arrival: Timestamp) {
        let mut progress = self.progress.lock();
        if !progress.has_unread() {
            self.changed.notify_one();
        }
        progress.add_entry(index, arrival);
    }

    /// Skips the entries before `end`, and counts their unsent items as dropped. `entries` has the
    /// index and the number of items of each that is for this destination.
    pub(super) fn evict(&self, entries: &[(Index, u32)], end: Index, reason: DropReason) {
        let lost = self.progress.lock().evict(entries, end);
        let detail = if matches!(reason, DropReason::Removed) { REMOVED } else { QUEUE_FULL };
        self.count_dropped(reason, lost, detail);
        self.changed.notify_one();
    }
}

impl Attempt {
    /// Records that the batch has been handled up to the position `next`. `items` is the number of
    /// items that were sent or dropped since the last call.
    pub(crate) fn advance(&self, next: Bookmark, items: u64) {
        self.cursor.progress.lock().advance(self.batch, next, items);
    }

    /// Makes the sender send the batch's entries one by one from now on.
    pub(crate) fn forbid_joining(&self) {
        self.cursor.progress.lock().forbid_joining(self.batch);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let lost = self.cursor.progress.lock().end_flight(self.batch);
        self.cursor.count_dropped(DropReason::QueueFull, lost, QUEUE_FULL);
        self.cursor.changed.notify_one();
    }
}
