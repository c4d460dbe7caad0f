//! What the client and the reader of a source report: its lag, its problems and its rebalances.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tracing::warn;
use tributary_runtime::{Counter, Metric};

use crate::last_error::LastError;
use crate::progress::{Backlog, Progress};
use crate::source_metrics::SourceMetrics;
use crate::watchdog::Watchdog;

#[derive(Default)]
pub struct SourceStatus {
    pub last_error: LastError,
    pub(crate) metrics: SourceMetrics,
    /// The number of times that partitions were assigned or revoked.
    pub(crate) rebalances: Counter,
    pub(crate) watchdog: Mutex<Watchdog>,
    progress: Mutex<Progress>,
    refusal: Mutex<Option<String>>,
    topic_ids: Mutex<BTreeMap<String, String>>,
    /// The topics that were deleted and created again, as a change of their id shows. They stay
    /// here until the source's reader has handled them.
    recreated: Mutex<BTreeSet<String>>,
}

impl SourceStatus {
    /// Records that partitions were assigned or revoked. `partitions` is the number after that.
    pub fn record_rebalance(&self, partitions: usize) {
        self.rebalances.add(1);
        self.metrics.partitions.set(partitions as u64);
        if partitions > 0 {
            self.last_error.clear();
        }
    }

    /// Records that the client is a member of its group, and fetches all its partitions.
    pub fn record_working(&self) {
        self.watchdog.lock().record_working();
    }

    /// Records that the client will never work again.
    pub fn record_failure(&self) {
        self.watchdog.lock().record_failure();
    }

    /// Records the id of a topic. A topic that is deleted and created again gets another.
    pub fn record_topic_id(&self, topic: &str, id: &str) {
        if self.topic_ids.lock().insert(topic.into(), id.into()).is_some_and(|old| old != id) {
            self.recreated.lock().insert(topic.into());
        }
    }

    pub(crate) fn take_recreated(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.recreated.lock())
    }

    /// Counts and logs an offset reset: Kafka no longer has the next offset of a partition, usually
    /// because retention has deleted unread messages.
    pub fn record_offset_reset(&self, detail: &str) {
        self.metrics.offset_resets.add(1);
        warn!(detail, "messages may have been deleted from Kafka before they were read");
    }

    /// Records the messages that wait for a client that works. Its brokers have last responded at
    /// `time`.
    pub fn record_backlog(&self, time: Instant, backlog: Backlog) {
        self.progress.lock().record(time, backlog);
    }

    /// The time up to which the source has counted all that its partitions had, if there is one yet.
    pub fn complete_at(&self) -> Option<Instant> {
        self.progress.lock().complete_at
    }

    pub fn set_lag(&self, messages: u64) {
        self.metrics.lag.set(messages);
    }

    /// Why the source's messages are not being consumed, or `None` if it works. Either the edge
    /// refuses them, or the Kafka client has a problem.
    pub fn problem(&self) -> Option<String> {
        let reason = self.refusal().clone().or_else(|| self.client_problem())?;
        Some(format!("messages wait in Kafka: {reason}"))
    }

    /// A message with the Kafka client's current error, or else with the time for which it has been
    /// down. `None` if the client works.
    fn client_problem(&self) -> Option<String> {
        if let Some(error) = self.last_error.get() {
            return Some(error.reason);
        }
        let seconds = self.watchdog.lock().down_for()?.as_secs();
        Some(format!(
            "the client has lacked its group or the broker of a partition for {seconds} s, and is \
             replaced if that goes on; check the brokers, and the network to them"
        ))
    }

    /// Locks the reason why the edge currently refuses messages. It is `None` while the edge takes
    /// them.
    pub(crate) fn refusal(&self) -> MutexGuard<'_, Option<String>> {
        self.refusal.lock()
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.metrics.is_up.set(self.problem().is_none().into());
        self.metrics.read(&[])
    }
}
