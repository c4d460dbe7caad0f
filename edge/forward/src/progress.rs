//! How far a destination has come, and what has become of its items. It outlives changes of the destination's settings.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};
use tributary_journal::log::Index;
use tributary_model::Signal;
use tributary_proto::{Counter, Gauge, Metric};

use crate::destination::Cause;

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
}

const CAUSES: [&str; 4] = ["connection", "busy", "credential", "address"];
const REASONS: [&str; 5] = ["filtered", "rejected", "too_large", "malformed", "queue_full"];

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
    /// That of its first entry, if it has one.
    pub(crate) arrival_ms: Option<i64>,
}

impl Progress {
    pub(crate) fn new(name: &str, position: Index) -> Self {
        let state = Mutex::new(State { position, ..State::default() });
        Progress { name: name.into(), state, ..Progress::default() }
    }

    pub(crate) fn position(&self) -> Index {
        self.state().position
    }

    /// The first entry that is neither done nor in flight.
    pub(crate) fn unread(&self) -> Index {
        let state = self.state();
        state.in_flight.back().map_or(state.position, |batch| batch.end)
    }

    /// Forgets the batches of an earlier sender, and returns the entry at which the next one begins. The queue begins at `first`.
    pub(crate) fn restart(&self, first: Index) -> Index {
        let in_flight = std::mem::take(&mut self.state().in_flight);
        let lost =
            in_flight.iter().filter(|batch| batch.end <= first).map(|batch| batch.items).sum();
        self.count_dropped(DropReason::QueueFull, lost, "the queue has reached forwarding.limit");
        let mut state = self.state();
        state.problem = None;
        state.position
    }

    pub(crate) fn begin_batch(&self, batch: InFlight) {
        self.state().in_flight.push_back(batch);
    }

    pub(crate) fn finish_oldest_batch(&self) {
        let mut state = self.state();
        state.position = state.in_flight.pop_front().map_or(state.position, |batch| batch.end);
    }

    pub(crate) fn count_sent(&self, signal: Signal, items: u64) {
        self.sent[signal as usize].add(items);
    }

    pub(crate) fn count_dropped(&self, reason: DropReason, items: u64, detail: &str) {
        self.dropped[reason as usize].add(items);
        if items > 0 && !matches!(reason, DropReason::Filtered) && self.state().may_warn() {
            let (destination, reason) = (&self.name, REASONS[reason as usize]);
            warn!(destination, reason, items, "items are not forwarded: {detail}");
        }
    }

    /// Why the destination's data waits, if it does.
    pub(crate) fn problem(&self) -> Option<String> {
        self.state().problem.clone()
    }

    pub(crate) fn count_failure(&self, cause: Cause) {
        self.failures[cause as usize].add(1);
    }

    pub(crate) fn report_failure(&self, reason: String, detail: &str) {
        let mut state = self.state();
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
        let mut state = self.state();
        state.problem = None;
        if std::mem::take(&mut state.has_warned_of_problem) {
            info!(destination = self.name, "a destination takes data again");
        }
    }

    pub(crate) fn collect(&self, now_ms: i64) -> Vec<Metric> {
        let own = ("destination", self.name.as_str());
        let gauge = |name, help, value: u64| {
            let gauge = Gauge::default();
            gauge.set(value);
            gauge.labelled(name, help, &[own])
        };
        let oldest_ms = self.state().in_flight.iter().find_map(|batch| batch.arrival_ms);
        let age_s = oldest_ms.map_or(0, |oldest_ms| (now_ms - oldest_ms).max(0) as u64 / 1000);
        let sent = Signal::ALL.iter().zip(&self.sent).map(|(signal, sent)| {
            let help =
                "Spans, data points, log records and profiles that a destination has accepted.";
            sent.labelled(
                "tributary_forward_sent_items_total",
                help,
                &[own, ("signal", signal.name())],
            )
        });
        let dropped = REASONS.iter().zip(&self.dropped).map(|(reason, dropped)| {
            let help = "Items that were not forwarded to a destination, by reason.";
            dropped.labelled(
                "tributary_forward_dropped_items_total",
                help,
                &[own, ("reason", reason)],
            )
        });
        let failures = CAUSES.iter().zip(&self.failures).map(|(cause, failures)| {
            let help = "Requests to a destination that failed and are repeated, by cause.";
            failures.labelled("tributary_forward_failures_total", help, &[own, ("cause", cause)])
        });
        let rest = [
            gauge(
                "tributary_forward_up",
                "Whether a destination takes data.",
                self.problem().is_none().into(),
            ),
            gauge(
                "tributary_forward_backlog_seconds",
                "The age of the oldest request that waits for a destination.",
                age_s,
            ),
            gauge(
                "tributary_forward_backlog_bytes",
                "Bytes of the queue from a destination's position on.",
                self.backlog_bytes.get(),
            ),
        ];
        sent.chain(dropped).chain(failures).chain(rest).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it is held")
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
