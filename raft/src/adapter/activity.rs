//! The recent activity of a Raft group, as seen by this core.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// When the local replica last heard from its leader, was the leader, or voted for a candidate.
    pub(crate) leader: LastSeen,
    /// When the Raft group last had a leader that a quorum followed.
    pub(crate) quorum: LastSeen,
    /// When the local replica was last known to have all committed entries.
    pub(crate) current: LastSeen,
    /// When another core was last copying the local replica, or receiving the entries after its
    /// copy.
    pub(crate) copy: LastSeen,
    /// When this core, as the leader, last sent an append without entries to a lagging member.
    pub(crate) reminder: LastSeen,
    /// When the write to the log that is under way began. It is unset between writes.
    pub(crate) writing: LastSeen,
    /// The duration of the longest write that has ended since `take_longest_write` was last called.
    longest_write: Mutex<Option<Duration>>,
    /// When the state machine began to apply its current entries. It is unset while that is idle.
    pub(crate) applying: LastSeen,
    /// When the shard last refused a message because earlier batches are missing.
    pub(crate) last_refusal: LastSeen,
    /// When the shard began its current series of refusals of messages whose earlier batches are
    /// missing.
    first_refusal: LastSeen,
}

/// The time at which an event was last seen.
#[derive(Debug, Default)]
pub(crate) struct LastSeen(Mutex<Option<Instant>>);

/// How long an event counts as recent. Cores exchange heartbeats several times a second. The
/// evaluator of rules relies on a replica not counting as caught up for longer
/// (`REPLICATION_TIME`).
const RECENT: Duration = Duration::from_secs(5);

impl Activity {
    /// Whether the disk has held up the local replica for seconds. Such a replica must not lead.
    pub(crate) fn is_stalled(&self) -> bool {
        [&self.writing, &self.applying]
            .iter()
            .any(|work| work.at().is_some_and(|began| began.elapsed() >= RECENT))
    }

    pub(crate) fn end_write(&self) {
        let mut longest = self.longest_write.lock();
        *longest = self.writing.elapsed().max(*longest);
        self.writing.clear();
    }

    /// The longest write to the log since the last call, including the one that is under way.
    pub(crate) fn take_longest_write(&self) -> Option<Duration> {
        let ended = self.longest_write.lock().take();
        ended.max(self.writing.elapsed())
    }

    /// Whether another core has worked on a copy of the local replica within the last minute. The
    /// limit is long because a copy outlasts 20 seconds without a response, and pauses to keep to
    /// its rate.
    pub(crate) fn is_being_copied(&self) -> bool {
        self.copy.is_within(Duration::from_secs(60))
    }

    pub(crate) fn record_refusal(&self) {
        if !self.last_refusal.is_recent() {
            self.first_refusal.record();
        }
        self.last_refusal.record();
    }

    /// Whether the shard has kept refusing messages for at least `RECENT`. An edge repeats a
    /// refused message at least every two seconds.
    pub(crate) fn is_refusing(&self) -> bool {
        self.last_refusal.is_recent() && !self.first_refusal.is_recent()
    }
}

impl LastSeen {
    pub(crate) fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }

    pub(crate) fn at(&self) -> Option<Instant> {
        *self.0.lock()
    }

    fn elapsed(&self) -> Option<Duration> {
        self.at().map(|seen| seen.elapsed())
    }

    pub(crate) fn is_within(&self, limit: Duration) -> bool {
        self.at().is_some_and(|seen| seen.elapsed() < limit)
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.is_within(RECENT)
    }
}
