//! The hours for which data has arrived after their examination, and which of them cannot wait. No
//! IO.

use std::collections::BTreeMap;

use tributary_time::{Millis, Timestamp};

use super::progress::RECENT;
use super::replay::Replay;
use crate::detection::Gap;
use crate::incident::Record;

/// The share of an hour's requests below which its late requests count as few. A few spans are
/// always late.
const FEW_LATE: f64 = 0.005;
/// The share of an incident's missing requests in an hour from which on the late requests of that
/// hour matter, even if they are few. They may show that the requests were only delayed.
const MISSED_SHARE: f64 = 0.25;
/// Late data has settled, and is examined, once it grows by less than this share between two
/// checks.
const SETTLED_GROWTH: f64 = 0.01;
/// The time after which late data is examined even if it is still growing.
const MAX_SETTLING: Millis = Millis::from_mins(10);

/// The priority with which late data is examined. Each has a queue of its own, so that weeks of
/// history do not delay the correction of a recent incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// For recent hours whose late requests are many, or were known to be missing.
    Urgent,
    /// For older hours, and for those with only a few late spans.
    Background,
}

/// An hour in which the shards have more requests than were examined.
pub(super) struct LateHour {
    pub(super) start: Timestamp,
    pub(super) requests: f64,
    pub(super) is_few: bool,
    /// Whether the late requests are many, or were known to be missing.
    pub(super) matters: bool,
    pub(super) is_recent: bool,
}

/// The hours with late data that wait to be examined again at one priority, and the replay that is
/// running for them.
#[derive(Default)]
pub(super) struct Queue {
    /// The requests that have arrived late, by the start of their hour.
    pub(super) late: BTreeMap<Timestamp, f64>,
    pub(super) replay: Option<Replay>,
    /// The number of late requests that the last check found, by the start of their hour. It has
    /// only the hours whose late requests matter, of both priorities, and shows the next check
    /// whether more are arriving.
    found: BTreeMap<Timestamp, f64>,
    /// The time since which the late requests have been growing. `None` if they have settled and
    /// can be examined.
    growing_since: Option<Timestamp>,
    /// Whether late requests are still arriving for hours before the recent ones.
    pub(super) is_backfilling: bool,
}

impl Priority {
    /// All priorities, the higher one first.
    pub const ALL: [Priority; 2] = [Priority::Urgent, Priority::Background];
}

impl LateHour {
    /// Compares the examined and the stored requests of the hour that begins at `start`. `None`
    /// if none have arrived late.
    pub(super) fn new<'a>(
        start: Timestamp,
        examined: f64,
        stored: f64,
        mut records: impl Iterator<Item = &'a Record>,
        gaps: &[Gap],
        now: Timestamp,
    ) -> Option<Self> {
        let requests = stored - examined;
        // Examiners count with seven digits.
        if requests <= 1e-6 * stored {
            return None;
        }
        let end = start + Millis::HOUR;
        let were_missed_by = |record: &Record| {
            let since = record.incident.since;
            let shared = end.min(record.last_seen()) - start.max(since);
            let length = (record.last_seen() - since).max(Millis::ONE);
            let share = shared.as_ms() as f64 / length.as_ms() as f64;
            let missing = share * record.incident.impact.missing_requests;
            missing > 0.0 && requests >= MISSED_SHARE * missing && !record.is_withdrawn()
        };
        let is_few = requests < FEW_LATE * stored;
        let matters = !is_few
            || gaps.iter().any(|gap| gap.overlaps(start, end))
            || records.any(were_missed_by);
        let is_recent = start >= now - RECENT;
        Some(LateHour { start, requests, is_few, matters, is_recent })
    }

    pub(super) fn priority(&self) -> Priority {
        if self.is_recent && self.matters { Priority::Urgent } else { Priority::Background }
    }
}

impl Queue {
    /// Replaces the queue's hours by those of `hours`, the result of a check for late data, that
    /// have its priority. The queue waits while late data is still arriving for any hour, even one
    /// of the other priority, since a replay also reads beyond its own hours.
    pub(super) fn update(&mut self, priority: Priority, hours: &[LateHour], now: Timestamp) {
        let entry = |hour: &LateHour| (hour.start, hour.requests);
        let found: BTreeMap<_, _> = hours.iter().filter(|hour| hour.matters).map(entry).collect();
        let since = self.growing_since.unwrap_or(now);
        let grows_before = |end: Timestamp| {
            let [before, after] = [&self.found, &found]
                .map(|late| late.range(..end).map(|(_, requests)| requests).sum::<f64>());
            after > (1.0 + SETTLED_GROWTH) * before && now - since < MAX_SETTLING
        };
        self.growing_since = grows_before(Timestamp::MAX).then_some(since);
        self.is_backfilling = self.is_growing() && grows_before(now - RECENT);
        self.found = found;
        self.late = hours.iter().filter(|hour| hour.priority() == priority).map(entry).collect();
    }

    pub(super) fn is_growing(&self) -> bool {
        self.growing_since.is_some()
    }

    /// Notes that a replay has examined some late requests of an hour. Returns whether more have
    /// arrived meanwhile, which the next check finds again.
    pub(super) fn remove(&mut self, hour: Timestamp, requests: f64) -> bool {
        if let Some(own) = self.replay.as_mut().and_then(|replay| replay.late.get_mut(&hour)) {
            *own = (*own - requests).max(0.0);
        }
        self.late.remove(&hour);
        self.found.remove(&hour).is_some_and(|latest| latest > requests)
    }
}
