//! The steps in which the web UI shows a range of time.

use std::ops::Range;

use tributary_time::{Millis, Timestamp};

use crate::reader::Period;

/// The step lengths that a timeline may have, in seconds. Longer steps are whole days.
const ROUND_STEPS_S: [i64; 12] = [10, 20, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600];
const MAX_STEPS: i64 = 90;

/// A period that is cut into steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    pub(crate) period: Period,
    pub(crate) step: Millis,
    /// The number of steps that have all their data.
    pub(crate) complete: usize,
}

impl Timeline {
    /// Divides a period into steps. They are round and aligned, so that the shards can serve them
    /// from their summaries.
    pub(crate) fn covering(period: Period, complete_to: Timestamp) -> Self {
        let least = period.length() / MAX_STEPS;
        let round = ROUND_STEPS_S.into_iter().map(Millis::from_secs).find(|step| *step >= least);
        let step = round.unwrap_or((least / Millis::DAY + 1) * Millis::DAY);
        let end = period.end.ceil(step);
        let steps = ((period.length() + step - Millis::ONE) / step).max(1);
        let start = end - steps * step;
        let complete = (complete_to.clamp(start, end) - start) / step;
        Timeline { period: Period { start, end }, step, complete: complete as usize }
    }

    pub(crate) fn steps(&self) -> usize {
        (self.period.length() / self.step) as usize
    }

    /// When a step begins.
    pub(crate) fn time(&self, step: usize) -> Timestamp {
        self.period.start + step as i64 * self.step
    }
}

/// The times in a range that are `step` apart, from its start on.
pub(crate) fn every(step: Millis, range: Range<Timestamp>) -> impl Iterator<Item = Timestamp> {
    (range.start.as_ms()..range.end.as_ms()).step_by(step.as_ms() as usize).map(Timestamp::from_ms)
}
