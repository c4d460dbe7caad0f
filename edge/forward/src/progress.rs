//! How far a destination has come, and what has become of its items. It outlives changes of the
//! destination's settings.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};
use tributary_journal::log::Index;
use tributary_model::Signal;
use tributary_proto::{Counter, Gauge, Metric, metric_specs};

use crate::Cause;

/// The least time between two warnings about one destination.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Why items did not reach a destination.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DropReason {
    /// The destination's filters left them out.
    Filtered,
    Rejected,
    TooLarge,
    Malformed,
    QueueFull,
    /// An edit, such as a mask, could not be applied to them.
    EditFailed,
}

const CAUSES: [&str; 4] = ["connection", "busy", "credential", "address"];
const REASONS: [&str; 6] =
    ["filtered", "rejected", "too_large", "malformed", "queue_full", "edit_failed"];

metric_specs! {
    /// Items that a destination has accepted.
    /// In the Collector: `otelcol_exporter_sent_spans`, and those for the other signals.
    Counter "tributary_forward_sent_items_total" ["destination"]
        by "signal" in Signal::ALL.map(Signal::name) => SENT;
    /// Items that did not reach a destination: its filters left them out, it rejected them, one did
    /// not fit into `max_message`, their request could not be edited, the queue was full, or they
    /// could not be masked or otherwise edited.
    /// In the Collector: `otelcol_exporter_send_failed_spans`,
    /// `otelcol_exporter_enqueue_failed_spans`.
    Counter "tributary_forward_dropped_items_total" ["destination"]
        by "reason" in REASONS => DROPPED;
    /// Requests to a destination that failed, and are repeated.
    Counter "tributary_forward_failures_total" ["destination"] by "cause" in CAUSES => FAILURES;
    /// 0 while a request to a destination is being repeated, and otherwise 1.
    Gauge "tributary_forward_up" ["destination"] => UP;
    /// The age of the oldest request that waits for a destination.
    Gauge "tributary_forward_backlog_seconds" ["destination"] => BACKLOG_SECONDS;
    /// Bytes of the queue from a destination's position on, including the requests for other
    /// destinations.
    /// In the Collector: `otelcol_exporter_queue_size`.
    Gauge "tributary_forward_backlog_bytes" ["destination"] => BACKLOG_BYTES;
}

#[derive(Default)]
pub(crate) struct Progress {
    name: String,
    pub(crate) backlog_bytes: Gauge,
    sent: [Counter; Signal::ALL.len()],
    dropped: [Counter; REASONS.len()],
    failures: [Counter; CAUSES.len()],
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// All entries before this one are done.
    position: Index,
    in_flight: VecDeque<InFlight>,
    problem: Option<String>,
    warned: Option<Instant>,
    has_warned_of_problem: bool,
}

/// A batch that a sender has read.
pub(crate) struct InFlight {
    pub(crate) end: Index,
    pub(crate) items: u64,
    /// The arrival time of the request's first entry, if it has one.
    pub(crate) arrival_ms: Option<i64>,
}

impl Progress {
    pub(crate) fn new(name: &str, position: Index) -> Self {
        let state = Mutex::new(State { position, ..State::default() });
        Progress { name: name.into(), state, ..Progress::default() }
    }

    pub(crate) fn position(&self) -> Index {
        self.state.lock().position
    }

    /// The first entry that is neither done nor in flight.
    pub(crate) fn unread(&self) -> Index {
        let state = self.state.lock();
        state.in_flight.back().map_or(state.position, |batch| batch.end)
    }

    /// Forgets the batches of an earlier sender, and returns the entry at which the next one
    /// begins. The queue begins at `first`.
    pub(crate) fn restart(&self, first: Index) -> Index {
        let in_flight = std::mem::take(&mut self.state.lock().in_flight);
        let lost =
            in_flight.iter().filter(|batch| batch.end <= first).map(|batch| batch.items).sum();
        self.count_dropped(DropReason::QueueFull, lost, "the queue has reached forwarding.limit");
        let mut state = self.state.lock();
        state.problem = None;
        state.position
    }

    pub(crate) fn begin_batch(&self, batch: InFlight) {
        self.state.lock().in_flight.push_back(batch);
    }

    pub(crate) fn finish_oldest_batch(&self) {
        let mut state = self.state.lock();
        state.position = state.in_flight.pop_front().map_or(state.position, |batch| batch.end);
    }

    pub(crate) fn count_sent(&self, signal: Signal, items: u64) {
        self.sent[signal as usize].add(items);
    }

    pub(crate) fn count_dropped(&self, reason: DropReason, items: u64, detail: &str) {
        self.dropped[reason as usize].add(items);
        if items > 0 && !matches!(reason, DropReason::Filtered) && self.state.lock().may_warn() {
            let destination = &self.name;
            let reason = REASONS[reason as usize];
            warn!(destination, reason, items, "items are not forwarded: {detail}");
        }
    }

    /// Why the destination's data waits, if it does.
    pub(crate) fn problem(&self) -> Option<String> {
        self.state.lock().problem.clone()
    }

    pub(crate) fn count_failure(&self, cause: Cause) {
        self.failures[cause as usize].add(1);
    }

    pub(crate) fn report_failure(&self, reason: String, detail: &str) {
        let mut state = self.state.lock();
        if !state.has_warned_of_problem && state.may_warn() {
            state.has_warned_of_problem = true;
            warn!(
                destination = self.name,
                detail, "data waits in the queue for a destination: {reason}"
            );
        }
        state.problem = Some(reason);
    }

    pub(crate) fn report_recovery(&self) {
        let mut state = self.state.lock();
        state.problem = None;
        if std::mem::take(&mut state.has_warned_of_problem) {
            info!(destination = self.name, "a destination takes data again");
        }
    }

    pub(crate) fn collect(&self, now_ms: i64) -> Vec<Metric> {
        let labels = &[self.name.as_str()];
        let oldest_ms = self.state.lock().in_flight.iter().find_map(|batch| batch.arrival_ms);
        let age_s = oldest_ms.map_or(0, |oldest_ms| (now_ms - oldest_ms).max(0) as u64 / 1000);
        let mut metrics = vec![
            UP.of(labels, self.problem().is_none().into()),
            BACKLOG_SECONDS.of(labels, age_s as f64),
            BACKLOG_BYTES.read(labels, &self.backlog_bytes),
        ];
        metrics.extend(SENT.read_each(labels, &self.sent));
        metrics.extend(DROPPED.read_each(labels, &self.dropped));
        metrics.extend(FAILURES.read_each(labels, &self.failures));
        metrics
    }
}

impl State {
    fn may_warn(&mut self) -> bool {
        let is_due = self.warned.is_none_or(|warned| warned.elapsed() >= WARN_EVERY);
        if is_due {
            self.warned = Some(Instant::now());
        }
        is_due
    }
}
