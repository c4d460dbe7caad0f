//! How far a tenant's data has been examined.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use tributary_runtime::DAY_MS;
use ts_rs::TS;

use crate::detection::Gap;
use crate::reader::Period;
use crate::timeline::HOUR_MS;

/// Data that arrives more than this late is not examined.
pub(super) const HISTORY_MS: i64 = 16 * DAY_MS;
/// The time before the present in which an hour counts as recent. Only the late data of an hour
/// that began within it can be urgent.
pub(super) const RECENT_MS: i64 = 3 * HOUR_MS;
/// Beyond this number, the oldest gaps are forgotten.
const MAX_GAPS: usize = 200;

/// How far a tenant's data has been examined for incidents. It is stored with the records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// The time from which on incidents are known. Earlier data was not examined, or its records
    /// have expired.
    pub(super) first_ms: i64,
    /// The end of the latest step that was examined. It is 0 before the first.
    pub examined_ms: i64,
    /// The time up to which the examined requests have been added to `requests`.
    pub(super) counted_ms: i64,
    /// The number of requests that were examined, by the start of their hour. If the shards have
    /// more, the difference has arrived late.
    pub(super) requests: BTreeMap<i64, f64>,
    /// When `requests` was last compared with the shards.
    pub(super) checked_ms: i64,
    /// The starts of the hours that have to be examined again.
    pub(super) pending: BTreeSet<i64>,
    pub(super) gaps: Vec<Gap>,
    /// Why incidents may go unnoticed. It is empty if there is no reason.
    pub problem: String,
}

/// How far incidents have been searched. All times are in milliseconds.
#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Examination {
    /// Earlier data was not examined, or its records have expired.
    pub examined_from: i64,
    /// The time up to which the present has been examined. `None` before the first step.
    pub examined_to: Option<i64>,
    /// When the last 16 days were last checked for data that has arrived late.
    pub checked_at: Option<i64>,
    /// The start and the end of each period with such data that is not examined yet.
    pub pending: Vec<[i64; 2]>,
    /// The times in the range in which an edge was lagging or silent.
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
            .chunk_by(|hour_ms, next_ms| hour_ms + HOUR_MS == *next_ms)
            .map(|chunk| [chunk[0], self.examined_ms.min(chunk[chunk.len() - 1] + HOUR_MS)]);
        let gaps = self.gaps.iter().filter(|gap| gap.overlaps(period.start_ms, period.end_ms));
        Examination {
            examined_from: self.first_ms,
            examined_to: (self.examined_ms > 0).then_some(self.examined_ms),
            checked_at: (self.checked_ms > 0).then_some(self.checked_ms),
            pending: pending.collect(),
            missing_data: gaps.cloned().collect(),
            problem: (!self.problem.is_empty()).then(|| self.problem.clone()),
        }
    }

    pub(super) fn add_gap(&mut self, new: Gap) {
        let continues = |gap: &&mut Gap| {
            gap.region == new.region && gap.overlaps(new.since_ms - 1, new.until_ms + 1)
        };
        match self.gaps.iter_mut().rfind(continues) {
            Some(gap) => gap.until_ms = gap.until_ms.max(new.until_ms),
            None => self.gaps.push(new),
        }
        if self.gaps.len() > MAX_GAPS {
            self.gaps.remove(0);
        }
    }

    /// Adds the requests of some steps, by their starts. Those that are counted already are ignored.
    pub(super) fn count(&mut self, steps: BTreeMap<i64, f64>, until_ms: i64) {
        for (start_ms, requests) in
            steps.range(self.counted_ms..).filter(|(_, count)| **count > 0.0)
        {
            *self.requests.entry(start_of_hour(*start_ms)).or_default() += requests;
        }
        self.counted_ms = self.counted_ms.max(until_ms);
        let oldest_ms = start_of_hour(self.counted_ms - HISTORY_MS);
        self.requests.retain(|hour_ms, _| *hour_ms >= oldest_ms);
        self.gaps.retain(|gap| gap.until_ms >= oldest_ms);
    }
}

pub(super) fn start_of_hour(time_ms: i64) -> i64 {
    time_ms.div_euclid(HOUR_MS) * HOUR_MS
}
