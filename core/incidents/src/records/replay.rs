//! Examines some hours again, because data has arrived for them late.

use std::collections::BTreeMap;

use tributary_time::{Millis, Timestamp};

use super::progress::RECENT;
use crate::detection::{Examiner, WARM_UP};
use crate::incident::Record;
use crate::reader::Period;

/// The largest number of hours with late data that one replay examines again. It is limited because
/// a replay's findings are stored only when it ends.
const MAX_HOURS: i64 = 12;
/// How far a replay continues after its last hour with late data, since that data changes the
/// baseline of the time that follows.
const AFTERMATH: Millis = Millis::HOUR;
/// An incident is examined again from its start if that is at most this long before the late data.
const MAX_LEAD: Millis = Millis::from_hours(3);

pub(super) struct Replay {
    pub(super) examiner: Examiner,
    /// The requests that have arrived late, by the start of their hour.
    pub(super) late: BTreeMap<Timestamp, f64>,
    /// The period that the replay is responsible for. It confirms, corrects or withdraws the
    /// incidents that begin in it.
    pub(super) covered: Period,
    /// The incidents that the replay has found and that can no longer change. They are stored when
    /// it ends.
    pub(super) drafts: Vec<Record>,
}

impl Replay {
    /// Begins a replay of the oldest hours of `late`, or returns `None` if there are none. Oldest
    /// go first so that the earlier incidents of a service are known when its later days are
    /// examined.
    pub(super) fn begin(
        late: &BTreeMap<Timestamp, f64>,
        records: &BTreeMap<String, Record>,
        present: Timestamp,
        max_points: usize,
    ) -> Option<Self> {
        let (&first_hour, _) = late.first_key_value()?;
        let hours = late.range(first_hour..first_hour + Millis::from_hours(MAX_HOURS));
        // A replay of recent hours may be cancelled, which must not cost the work on older ones.
        let is_recent = |hour: Timestamp| hour >= present - RECENT;
        let hours = hours.filter(|(hour, _)| is_recent(**hour) == is_recent(first_hour));
        let late: BTreeMap<_, _> = hours.map(|(hour, requests)| (*hour, *requests)).collect();
        let end = *late.last_key_value()?.0 + Millis::HOUR + AFTERMATH;
        let valid = records.values().filter(|record| !record.is_withdrawn());
        let reaching_into =
            valid.clone().filter(|record| record.overlaps(Period { start: first_hour, end }));
        let starts = reaching_into.map(|record| record.incident.since);
        let start =
            starts.filter(|since| *since >= first_hour - MAX_LEAD).fold(first_hour, Timestamp::min);
        let warm_up = Period { start: start - WARM_UP, end: start };
        let examiner =
            Examiner::new(start, valid.filter(|record| record.overlaps(warm_up)), max_points);
        Some(Replay { examiner, late, covered: Period { start, end }, drafts: Vec::new() })
    }

    /// Whether the replay has examined a part of a period, or has resumed incidents from it.
    pub(super) fn has_read(&self, Period { start, end }: Period) -> bool {
        let own_start = self.covered.start;
        own_start < end && start < self.examiner.position.max(own_start + Millis::ONE)
    }

    pub(super) fn covers(&self, record: &Record) -> bool {
        (self.covered.start..self.covered.end).contains(&record.incident.since)
    }

    /// Whether the replay has found an incident itself, and has not resumed it from an earlier
    /// record. Resumed incidents serve only to keep their steps out of the baselines.
    pub(super) fn has_found(draft: &Record) -> bool {
        draft.symptoms.iter().all(|symptom| !symptom.is_resumed)
    }
}
