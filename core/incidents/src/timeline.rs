//! The steps in which the web UI shows a range of time.

use tributary_runtime::DAY_MS;

use crate::reader::Period;

pub(crate) const HOUR_MS: i64 = 3_600_000;
/// The lengths of steps, in seconds. Longer ones are whole days.
const ROUND_STEPS_S: [i64; 12] = [10, 20, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600];
const MAX_STEPS: i64 = 90;

/// A period that is cut into steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    pub(crate) period: Period,
    pub(crate) step_ms: i64,
    /// The number of steps that have all their data.
    pub(crate) complete: usize,
}

impl Timeline {
    /// Divides a period into steps. They are round and aligned, so that the shards can serve them
    /// from their summaries.
    pub(crate) fn covering(period: Period, complete_to_ms: i64) -> Self {
        let least_ms = period.length_ms() / MAX_STEPS;
        let round =
            ROUND_STEPS_S.iter().map(|seconds| seconds * 1000).find(|step_ms| *step_ms >= least_ms);
        let step_ms = round.unwrap_or((least_ms / DAY_MS + 1) * DAY_MS);
        let steps_up_to = |time_ms: i64| (time_ms + step_ms - 1).div_euclid(step_ms);
        let end_ms = steps_up_to(period.end_ms) * step_ms;
        let steps = steps_up_to(period.length_ms()).max(1);
        let start_ms = end_ms - steps * step_ms;
        let complete = (complete_to_ms.clamp(start_ms, end_ms) - start_ms) / step_ms;
        Timeline { period: Period { start_ms, end_ms }, step_ms, complete: complete as usize }
    }

    pub(crate) fn steps(&self) -> usize {
        (self.period.length_ms() / self.step_ms) as usize
    }

    /// When a step begins.
    pub(crate) fn time_ms(&self, step: usize) -> i64 {
        self.period.start_ms + step as i64 * self.step_ms
    }
}
