//! How far a tenant's data has been examined.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::detection::Gap;
use crate::reader::Period;

/// Data that arrives more than this late is not examined.
pub(super) const HISTORY: Millis = Millis::from_days(16);
/// The time before the present in which an hour counts as recent. Only the late data of an hour
/// that began within it can be urgent.
pub(super) const RECENT: Millis = Millis::from_hours(3);
/// The largest number of periods with possibly missing spans that are remembered. The oldest are
/// forgotten first.
const MAX_GAPS: usize = 200;
/// The most bytes of the names of services in all gaps. The earlier gaps then concern all services.
const MAX_SERVICE_BYTES: usize = 64 << 10;

/// How far a tenant's data has been examined for incidents. It is stored with the records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// The time from which on incidents are known. Earlier data was not examined, or its records
    /// have expired.
    pub(super) examined_from: Timestamp,
    /// The end of the latest step that was examined, or the Unix epoch if none has been yet.
    pub examined_to: Timestamp,
    /// The time up to which the examined requests have been added to `requests`.
    pub(super) counted_to: Timestamp,
    /// The number of requests that were examined, by the start of their hour. If the shards have
    /// more, the difference has arrived late.
    pub(super) requests: BTreeMap<Timestamp, f64>,
    /// When `requests` was last compared with the shards.
    pub(super) checked_at: Timestamp,
    /// The starts of the hours that have to be examined again.
    pub(super) pending: BTreeSet<Timestamp>,
    pub(super) gaps: Vec<Gap>,
    /// Why incidents may go unnoticed. It is empty if there is no reason.
    pub problem: String,
}

/// The progress of incident detection: which data has been examined for incidents. All times are in
/// milliseconds.
#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Examination {
    /// The start of the examined period. Earlier data was not examined, or its incident records
    /// have expired.
    pub examined_from: i64,
    /// The time up to which live data has been examined. It is null until detection has run for the
    /// first time.
    pub examined_to: Option<i64>,
    /// When the last 16 days were last checked for data that has arrived late.
    pub checked_at: Option<i64>,
    /// The start and the end of each period whose late-arriving data has not been examined yet.
    pub pending: Vec<[i64; 2]>,
    /// The periods within the requested range in which an edge was lagging or silent.
    pub missing_data: Vec<Gap>,
    pub problem: Option<String>,
}

impl Progress {
    /// Whether the tenant has had any spans lately.
    pub fn has_data(&self) -> bool {
        !self.requests.is_empty() || !self.pending.is_empty()
    }

    pub fn examination(&self, period: Period) -> Examination {
        let hours: Vec<_> = self.pending.iter().copied().collect();
        let pending = hours
            .chunk_by(|hour, next| *hour + Millis::HOUR == *next)
            .map(|chunk| [chunk[0], self.examined_to.min(chunk[chunk.len() - 1] + Millis::HOUR)]);
        // The API does not show the services, by which the gaps of a region may differ.
        let mut whole = Progress::default();
        for gap in self.gaps.iter().filter(|gap| gap.overlaps(period.start, period.end)) {
            whole.add_gap(Gap { region: gap.region.clone(), services: None, ..*gap });
        }
        let if_set = |time: Timestamp| (time > Timestamp::EPOCH).then_some(time.as_ms());
        Examination {
            examined_from: self.examined_from.as_ms(),
            examined_to: if_set(self.examined_to),
            checked_at: if_set(self.checked_at),
            pending: pending.map(|ends| ends.map(Timestamp::as_ms)).collect(),
            missing_data: whole.gaps,
            problem: (!self.problem.is_empty()).then(|| self.problem.clone()),
        }
    }

    pub(super) fn add_gap(&mut self, new: Gap) {
        let bytes = |gap: &Gap| gap.services.iter().flatten().map(String::len).sum::<usize>();
        let is_too_large =
            self.gaps.iter().chain([&new]).map(bytes).sum::<usize>() > MAX_SERVICE_BYTES;
        let continues = |gap: &&mut Gap| {
            gap.region == new.region
                && (gap.services == new.services || gap.services.is_none() && is_too_large)
                && gap.overlaps(new.since - Millis::ONE, new.until + Millis::ONE)
        };
        match self.gaps.iter_mut().rfind(continues) {
            Some(gap) => gap.until = gap.until.max(new.until),
            None => self.gaps.push(new),
        }
        if self.gaps.len() > MAX_GAPS {
            self.gaps.remove(0);
        }
        let mut later_bytes = 0;
        for gap in self.gaps.iter_mut().rev() {
            later_bytes += bytes(gap);
            gap.services.take_if(|_| later_bytes > MAX_SERVICE_BYTES);
        }
    }

    /// Adds the examined requests of some steps to the hourly counts, and advances `counted_to` to
    /// `until`. `steps` is keyed by the start of each step. Steps that were counted before are
    /// ignored.
    pub(super) fn count(&mut self, steps: BTreeMap<Timestamp, f64>, until: Timestamp) {
        for (start, requests) in steps.range(self.counted_to..).filter(|(_, count)| **count > 0.0) {
            *self.requests.entry(start.floor(Millis::HOUR)).or_default() += requests;
        }
        self.counted_to = self.counted_to.max(until);
        let oldest = (self.counted_to - HISTORY).floor(Millis::HOUR);
        self.requests.retain(|hour, _| *hour >= oldest);
        self.gaps.retain(|gap| gap.until >= oldest);
    }
}
