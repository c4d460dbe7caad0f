//! What has become of the items for a destination. The counters outlive changes of its settings,
//! and its removal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;
use tributary_access::Account;
use tributary_model::Signal;
use tributary_runtime::{Cause, Counter, Metric, metric_specs};
use tributary_time::Timestamp;

/// The minimum time between two warnings of one kind about one destination, or about the disk.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Why items did not reach a destination.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DropReason {
    /// The destination's filters dropped the items.
    Filtered,
    Rejected,
    TooLarge,
    Malformed,
    QueueFull,
    /// An edit, such as a mask, could not be applied to the items.
    EditFailed,
    /// The destination was removed, or no longer takes the items' tenant or signal.
    Removed,
}

const CAUSES: [&str; 4] = ["connection", "busy", "credential", "address"];
const REASONS: [&str; 7] =
    ["filtered", "rejected", "too_large", "malformed", "queue_full", "edit_failed", "removed"];

metric_specs! {
    /// Items that a destination has accepted.
    /// In the Collector: `otelcol_exporter_sent_spans`, and those for the other signals.
    Counter "tributary_forward_sent_items_total" ["destination"]
        by "signal" in Signal::ALL.map(Signal::name) => SENT;
    /// Items that did not reach a destination: its filters left them out, it rejected them, one did
    /// not fit into `max_request_size`, their request could not be read, the queue was full, they
    /// could not be masked or otherwise edited, or the destination was removed for their tenant and
    /// signal. In the Collector: `otelcol_exporter_send_failed_spans`,
    /// `otelcol_exporter_enqueue_failed_spans`.
    Counter "tributary_forward_dropped_items_total" ["destination"]
        by "reason" in REASONS => DROPPED;
    /// Requests to a destination that failed, and are repeated.
    Counter "tributary_forward_failures_total" ["destination"] by "reason" in CAUSES => FAILURES;
    /// 0 while a request of any tenant to a destination is being repeated, and otherwise 1.
    Gauge "tributary_forward_up" ["destination"] => UP;
    /// The age of the oldest request that waits for a destination.
    Gauge "tributary_forward_lag_seconds" ["destination"] => LAG_SECONDS;
    /// Bytes of the queues from a destination's positions on, including the requests for other
    /// destinations.
    /// In the Collector: `otelcol_exporter_queue_size`.
    Gauge "tributary_forward_backlog_bytes" ["destination"] => BACKLOG_BYTES;
}

/// The metrics of each destination that this process has had, by name.
#[derive(Default)]
pub(crate) struct MetricsByDestination(Mutex<BTreeMap<String, Arc<DestinationMetrics>>>);

#[derive(Default)]
pub(crate) struct DestinationMetrics {
    pub(crate) name: String,
    sent: [Counter; Signal::ALL.len()],
    dropped: [Counter; REASONS.len()],
    failures: [Counter; CAUSES.len()],
    drop_warnings: [Throttle; REASONS.len()],
    pub(crate) failure_warnings: Throttle,
    pub(crate) removal_warnings: Throttle,
}

/// The data that waits for a destination, in one queue or in several.
#[derive(Clone, Default)]
pub(crate) struct Backlog {
    pub(crate) bytes: u64,
    /// The part of `bytes` that is being sent without failures, or `None` if no part is.
    pub(crate) moving_bytes: Option<u64>,
    /// The arrival time of the oldest request in the backlog, if it is known.
    pub(crate) since: Option<Timestamp>,
    /// The failure that keeps the backlog from being sent, or `None` if the destination has no
    /// failure.
    pub(crate) problem: Option<String>,
}

/// A rate limit for log messages. It allows one warning in each interval, however many tenants have
/// the same problem.
#[derive(Default)]
pub(crate) struct Throttle(Mutex<Option<Instant>>);

impl MetricsByDestination {
    pub(crate) fn for_destination(&self, name: &str) -> Arc<DestinationMetrics> {
        self.0
            .lock()
            .entry(name.into())
            .or_insert_with(|| {
                Arc::new(DestinationMetrics { name: name.into(), ..Default::default() })
            })
            .clone()
    }

    pub(crate) fn all(&self) -> Vec<Arc<DestinationMetrics>> {
        self.0.lock().values().cloned().collect()
    }
}

impl DestinationMetrics {
    pub(crate) fn count_sent(&self, signal: Signal, items: u64) {
        self.sent[signal as usize].add(items);
    }

    /// Counts items of a tenant that were dropped. Unless a filter has dropped them, it also logs
    /// them, and reports them to the tenant.
    pub(crate) fn count_dropped(
        &self,
        account: &Account,
        reason: DropReason,
        items: u64,
        detail: &str,
    ) {
        self.dropped[reason as usize].add(items);
        if items > 0
            && let Some(rejection) = reason.rejection()
        {
            let destination = &self.name;
            account.reject(rejection, items, &format!("it does not reach {destination}: {detail}"));
            if self.drop_warnings[reason as usize].allows() {
                let reason = REASONS[reason as usize];
                let tenant = account.tenant.as_str();
                warn!(destination, tenant, reason, items, "items are not forwarded: {detail}");
            }
        }
    }

    pub(crate) fn count_failure(&self, cause: Cause) {
        self.failures[cause as usize].add(1);
    }

    /// Returns the destination's metrics. `backlog` is `None` for a destination that is gone, of
    /// which only the counters remain.
    pub(crate) fn collect(&self, backlog: Option<&Backlog>, now: Timestamp) -> Vec<Metric> {
        let labels = &[self.name.as_str()];
        let mut metrics = Vec::new();
        if let Some(backlog) = backlog {
            let age_s = backlog.since.map_or(0, |since| (now - since).as_secs().max(0));
            metrics.extend([
                UP.with_value(labels, backlog.problem.is_none().into()),
                LAG_SECONDS.with_value(labels, age_s as f64),
                BACKLOG_BYTES.with_value(labels, backlog.bytes as f64),
            ]);
        }
        metrics.extend(SENT.read_each(labels, &self.sent));
        metrics.extend(DROPPED.read_each(labels, &self.dropped));
        metrics.extend(FAILURES.read_each(labels, &self.failures));
        metrics
    }
}

impl DropReason {
    /// The reason under which the drop appears among the tenant's rejections. `None` for filtered
    /// items, which are not reported.
    fn rejection(self) -> Option<&'static str> {
        match self {
            DropReason::Filtered => None,
            DropReason::Rejected => Some("forward_rejected"),
            DropReason::TooLarge => Some("forward_too_large"),
            DropReason::Malformed => Some("forward_malformed"),
            DropReason::QueueFull => Some("forward_queue_full"),
            DropReason::EditFailed => Some("forward_edit_failed"),
            DropReason::Removed => Some("forward_removed"),
        }
    }
}

impl Backlog {
    /// Adds `other`, the same destination's backlog in another queue, to this one.
    pub(crate) fn add(&mut self, other: Backlog) {
        self.bytes += other.bytes;
        if let Some(other_bytes) = other.moving_bytes {
            *self.moving_bytes.get_or_insert(0) += other_bytes;
        }
        self.since = self.since.into_iter().chain(other.since).min();
        self.problem = self.problem.take().or(other.problem);
    }
}

impl Throttle {
    pub(crate) fn allows(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= WARN_EVERY);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
