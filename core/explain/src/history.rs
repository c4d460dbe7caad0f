//! The counts of some requests or calls, step by step.

use std::ops::Range;

use tributary_proto::DAY_MS;

use crate::level_counts::{LevelCounts, TailCounts};
use crate::reader::Period;
use crate::statistics::Share;

pub(crate) const HOUR_MS: i64 = 3_600_000;
/// The lengths of steps, in seconds. Longer ones are whole days.
const ROUND_STEPS_S: [i64; 12] = [10, 20, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600];
const MAX_STEPS: i64 = 90;

/// Round durations from a microsecond to 19 hours, in milliseconds. A **level** is an index into
/// them.
pub(crate) const LEVELS_MS: [f64; 66] = {
    let mut levels = [0.0; 66];
    let mut at = 0;
    while at < levels.len() {
        let tenths = [10, 15, 20, 30, 50, 70][at % 6] * 10u64.pow(at as u32 / 6);
        levels[at] = tenths as f64 / 10_000.0;
        at += 1;
    }
    levels
};

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) requests: Vec<f64>,
    pub(crate) failures: Vec<f64>,
    /// The durations of all requests together.
    pub(crate) sums_ms: Vec<f64>,
    pub(crate) by_level: LevelCounts,
    /// Whether the counts by level are right only for all steps together.
    pub(crate) has_total_levels: bool,
    /// The 95th percentile of latency over the whole period.
    pub(crate) p95_ms: Option<f64>,
    /// The shares of the requests, and of the failures, that a sampler has dropped.
    pub(crate) unseen: f64,
    pub(crate) unseen_failures: f64,
}

/// The sum of some steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) steps: f64,
    pub(crate) requests: f64,
    pub(crate) failures: f64,
    pub(crate) sum_ms: f64,
}

/// A period that is cut into steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    pub(crate) period: Period,
    pub(crate) step_ms: i64,
    /// The number of steps that have all their data.
    pub(crate) complete: usize,
}

impl Timeline {
    /// Steps are round and aligned, so that the shards can serve them from their summaries.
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

    pub(crate) fn seconds(&self, steps: &Range<usize>) -> f64 {
        (steps.len() as i64 * self.step_ms) as f64 / 1000.0
    }
}

impl History {
    pub(crate) fn empty(steps: usize) -> Self {
        let zeros = || vec![0.0; steps];
        History { requests: zeros(), failures: zeros(), sums_ms: zeros(), ..History::default() }
    }

    /// The lowest level that a duration does not exceed, or else the highest one.
    pub(crate) fn level_of(duration_ms: f64) -> usize {
        LEVELS_MS.partition_point(|level| *level < duration_ms).min(LEVELS_MS.len() - 1)
    }

    /// Removes the requests of some steps.
    pub(crate) fn clear(&mut self, steps: Range<usize>) {
        for column in [&mut self.requests, &mut self.failures, &mut self.sums_ms] {
            column.iter_mut().take(steps.end).skip(steps.start).for_each(|value| *value = 0.0);
        }
        self.by_level.clear(&steps);
    }

    /// Returns the range from the first step with requests to the last one.
    pub(crate) fn active(&self) -> Range<usize> {
        let has_some = |requests: &f64| *requests > 0.0;
        let end = self.requests.iter().rposition(has_some).map_or(0, |last| last + 1);
        self.requests.iter().position(has_some).unwrap_or(0)..end
    }

    pub(crate) fn tails(&self) -> TailCounts {
        self.by_level.tails(self.requests.len())
    }

    /// The level that best separates the requests of some steps from the usual ones.
    pub(crate) fn separating_level(&self, steps: &[usize], usual: (&History, &[usize])) -> usize {
        let all_steps = Vec::from_iter(0..self.requests.len());
        let periods = [(self, steps), usual].map(|(of, steps)| {
            (of, of.tails(), if of.has_total_levels { &all_steps[..] } else { steps })
        });
        let score = |level: usize| {
            let [now, usual] = periods.each_ref().map(|(history, tails, steps)| {
                let above = tails.above(level);
                let count = steps.iter().map(|step| above[*step]).sum();
                Share { count, of: history.totals(steps.iter().copied()).requests }
            });
            now.exceeds(usual, 1.0)
        };
        let scores = periods[0].1.exceeded_levels().map(|level| (level, score(level)));
        scores.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |(level, _)| level)
    }

    pub(crate) fn totals(&self, steps: impl IntoIterator<Item = usize>) -> Totals {
        steps.into_iter().fold(Totals::default(), |sum, step| Totals {
            steps: sum.steps + 1.0,
            requests: sum.requests + self.requests[step],
            failures: sum.failures + self.failures[step],
            sum_ms: sum.sum_ms + self.sums_ms[step],
        })
    }

    /// Returns the variance of the mean duration over some steps.
    pub(crate) fn variance_of_mean(&self, steps: Range<usize>) -> f64 {
        let totals = self.totals(steps.clone());
        let mean_ms = totals.mean_ms();
        let counts = self.by_level.in_steps(steps);
        let squares =
            counts.map(|(level, requests)| requests * (LEVELS_MS[level] - mean_ms).powi(2));
        squares.sum::<f64>() / totals.requests.powi(2)
    }
}

impl Totals {
    /// Zero without requests, like the two below.
    pub(crate) fn mean_ms(self) -> f64 {
        Share { count: self.sum_ms, of: self.requests }.value()
    }

    pub(crate) fn failed_share(self) -> f64 {
        Share { count: self.failures, of: self.requests }.value()
    }

    pub(crate) fn per_step(self) -> f64 {
        Share { count: self.requests, of: self.steps }.value()
    }
}
