//! Examines some hours again, because data has arrived for them late.

use std::collections::BTreeMap;

use super::progress::RECENT_MS;
use crate::detection::{Examiner, WARM_UP_MS};
use crate::incident::Record;
use crate::reader::Period;
use crate::timeline::HOUR_MS;

/// The largest number of late hours in one replay. Its findings are stored only when it ends.
const MAX_HOURS: i64 = 12;
/// The time after late data that is examined again too, since that data changes what is usual.
const AFTERMATH_MS: i64 = HOUR_MS;
/// An incident is examined again from its start if that is at most this long before the late data.
const MAX_LEAD_MS: i64 = 3 * HOUR_MS;

pub(super) struct Replay {
    pub(super) examiner: Examiner,
    /// The requests that have arrived late, by the start of their hour.
    pub(super) late: BTreeMap<i64, f64>,
    /// The period in which the incidents begin that the replay confirms, corrects or withdraws.
    pub(super) covered: Period,
    /// The incidents that the examiner has finished with.
    pub(super) drafts: Vec<Record>,
}

impl Replay {
    /// Begins a replay of the oldest hours of `late`, or returns `None` if there are none. Oldest
    /// go first so that the earlier incidents of a service are known when its later days are
    /// examined.
    pub(super) fn begin(
        late: &BTreeMap<i64, f64>,
        records: &BTreeMap<String, Record>,
        present_ms: i64,
        max_points: usize,
    ) -> Option<Self> {
        let (first_ms, _) = late.first_key_value()?;
        let hours = late.range(first_ms..&(first_ms + MAX_HOURS * HOUR_MS));
        // A replay of recent hours may be cancelled, which must not cost the work on older ones.
        let is_recent = |hour_ms: &i64| *hour_ms >= present_ms - RECENT_MS;
        let hours = hours.filter(|(hour_ms, _)| is_recent(hour_ms) == is_recent(first_ms));
        let late: BTreeMap<_, _> = hours.map(|(hour_ms, requests)| (*hour_ms, *requests)).collect();
        let end_ms = late.last_key_value()?.0 + HOUR_MS + AFTERMATH_MS;
        let valid = records.values().filter(|record| !record.is_withdrawn());
        let reaching_into =
            valid.clone().filter(|record| record.overlaps(Period { start_ms: *first_ms, end_ms }));
        let starts_ms = reaching_into.map(|record| record.incident.since);
        let start_ms = starts_ms
            .filter(|since_ms| *since_ms >= first_ms - MAX_LEAD_MS)
            .fold(*first_ms, i64::min);
        let warm_up = Period { start_ms: start_ms - WARM_UP_MS, end_ms: start_ms };
        let examiner =
            Examiner::new(start_ms, valid.filter(|record| record.overlaps(warm_up)), max_points);
        Some(Replay { examiner, late, covered: Period { start_ms, end_ms }, drafts: Vec::new() })
    }

    /// Whether the replay has examined a part of a period, or has resumed incidents from it.
    pub(super) fn has_read(&self, Period { start_ms, end_ms }: Period) -> bool {
        let own_start_ms = self.covered.start_ms;
        own_start_ms < end_ms && start_ms < self.examiner.position_ms.max(own_start_ms + 1)
    }

    pub(super) fn covers(&self, record: &Record) -> bool {
        (self.covered.start_ms..self.covered.end_ms).contains(&record.incident.since)
    }

    /// Whether a draft is the replay's own finding. Earlier incidents only show it which steps are
    /// not usual.
    pub(super) fn has_found(draft: &Record) -> bool {
        draft.symptoms.iter().all(|symptom| !symptom.is_resumed)
    }
}
