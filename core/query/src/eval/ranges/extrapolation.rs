//! `rate`, `increase` and `delta`: how much a value changed over a time range.
//!
//! The first and last samples rarely are at the ends of the range. As in Prometheus
//! (`extrapolatedRate`), the change is extrapolated to an end that is near, which means less than
//! 1.1 average sample intervals away, and otherwise by half an interval. A counter is not
//! extrapolated to below zero.

use tributary_time::{Millis, Timestamp};

use super::resets::Resets;
use super::windows::SampleRange;
use crate::plan::RangeFunction;

/// The threshold for extrapolation, in average sample intervals. If the outermost sample is closer
/// than this to its end of the range, the change is extrapolated to that end, and otherwise only by
/// half an interval.
const NEAR: f64 = 1.1;

/// The part of a time range that its samples cover, computed from timestamps only. All lengths are
/// in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Coverage {
    sampled: f64,
    to_start: f64,
    to_end: f64,
}

impl Coverage {
    /// Computes how much of the time range of `window` is covered by `count` samples, of which the
    /// first is at `first` and the last at `last`. Returns `None` if there are fewer than two.
    pub(crate) fn new(
        first: Timestamp,
        last: Timestamp,
        count: usize,
        window: SampleRange,
    ) -> Option<Self> {
        if count < 2 {
            return None;
        }
        let sampled = (last - first).as_secs_f64();
        let average = sampled / (count - 1) as f64;
        let extrapolated = |distance: f64| {
            if distance >= average * NEAR { average / 2.0 } else { distance }
        };
        Some(Coverage {
            sampled,
            to_start: extrapolated((first - window.start).as_secs_f64()),
            to_end: extrapolated((window.end - last).as_secs_f64()),
        })
    }

    /// Returns the factor that extrapolates the change of a counter to the whole range. `first` is
    /// the counter's value at the first sample.
    pub(crate) fn counter_factor(&self, change: f64, first: f64) -> f64 {
        let mut to_start = self.to_start;
        if change > 0.0 && first >= 0.0 {
            let to_zero = self.sampled * (first / change);
            if to_zero < to_start {
                to_start = to_zero;
            }
        }
        (self.sampled + to_start + self.to_end) / self.sampled
    }

    pub(crate) fn gauge_factor(&self) -> f64 {
        (self.sampled + self.to_start + self.to_end) / self.sampled
    }
}

/// The samples of a time range, and which part of it they cover.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RangeCoverage {
    first: usize,
    last: usize,
    coverage: Coverage,
}

impl RangeCoverage {
    /// Computes the coverage of a range in a series with these timestamps. Returns `None` if the
    /// range has fewer than two samples.
    pub(crate) fn new(window: SampleRange, times: &[Timestamp]) -> Option<Self> {
        let count = window.until.saturating_sub(window.from);
        let first = window.from;
        let last = window.until.saturating_sub(1);
        let coverage = Coverage::new(*times.get(first)?, *times.get(last)?, count, window)?;
        Some(RangeCoverage { first, last, coverage })
    }
}

/// Computes `rate`, `increase` or `delta` for time ranges of one length.
#[derive(Debug)]
pub(crate) struct Extrapolation {
    function: RangeFunction,
    range_seconds: f64,
    resets: Resets,
}

impl Extrapolation {
    pub(crate) fn new(function: RangeFunction, range: Millis) -> Self {
        Extrapolation { function, range_seconds: range.as_secs_f64(), resets: Resets::default() }
    }

    /// Computes a row of results from a series' values and its time ranges.
    pub(crate) fn fill(
        &mut self,
        samples: &[f64],
        windows: &[Option<RangeCoverage>],
        values: &mut [f64],
        present: &mut [bool],
    ) {
        let counter = self.function.expects_counter();
        if counter {
            self.resets.read(samples);
        }
        let has_resets = counter && !self.resets.is_empty();
        let mut from = 0;
        let mut until = 0;
        for ((window, value), present) in windows.iter().zip(values).zip(present) {
            let Some(window) = window else { continue };
            let first = samples[window.first];
            let mut change = samples[window.last] - first;
            if has_resets {
                from = self.resets.count_to(window.first, from);
                until = self.resets.count_to(window.last, until.max(from));
                change = self.resets.add_lost(change, from, until);
            }
            let mut factor = if counter {
                window.coverage.counter_factor(change, first)
            } else {
                window.coverage.gauge_factor()
            };
            if self.function.per_second() {
                factor /= self.range_seconds;
            }
            *value = change * factor;
            *present = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn increase(times_ms: &[i64], samples: &[f64], start_ms: i64, end_ms: i64) -> Option<f64> {
        let times: Vec<_> = times_ms.iter().copied().map(Timestamp::from_ms).collect();
        let start = Timestamp::from_ms(start_ms);
        let end = Timestamp::from_ms(end_ms);
        let from = times.iter().take_while(|&&t| t <= start).count();
        let until = times.iter().take_while(|&&t| t <= end).count();
        let windows = [RangeCoverage::new(SampleRange { start, end, from, until }, &times)];
        let mut values = [0.0];
        let mut present = [false];
        let mut extrapolation = Extrapolation::new(RangeFunction::Increase, end - start);
        extrapolation.fill(samples, &windows, &mut values, &mut present);
        present[0].then_some(values[0])
    }

    #[test]
    fn increments_after_a_zero_are_exact() {
        // The series starts with a zero, one step before its first increment.
        let times = [590_000, 600_000];
        let samples = [0.0, 10.0];
        assert_eq!(increase(&times, &samples, 300_000, 600_000), Some(10.0));
    }

    #[test]
    fn change_is_extrapolated_to_near_ends_and_by_half_an_interval_to_far_ones() {
        let times = [10_000, 20_000, 30_000];
        let samples = [100.0, 110.0, 120.0];
        assert_eq!(increase(&times, &samples, 0, 40_000), Some(40.0));
        assert_eq!(increase(&times, &samples, -60_000, 90_000), Some(30.0));
    }

    #[test]
    fn lower_value_is_a_counter_reset() {
        let times = [10_000, 20_000, 30_000];
        let samples = [100.0, 5.0, 15.0];
        assert_eq!(increase(&times, &samples, 9_999, 30_000), Some(15.0 * 20.001 / 20.0));
    }

    #[test]
    fn one_sample_has_no_increase() {
        assert_eq!(increase(&[10_000], &[1.0], 0, 20_000), None);
    }
}
