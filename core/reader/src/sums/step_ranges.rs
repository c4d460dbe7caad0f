//! The windows that each step of a query covers (decision 0074).

use std::ops::Range;
use std::sync::OnceLock;

use tributary_query::pushdown::as_of;
use tributary_time::{Millis, Timestamp};

use super::step_lookup::StepLookup;
use crate::active_ranges::ActiveRange;
use crate::boundaries::Boundaries;
use crate::span_source::{AggregateRequest, SampleFunction};

/// The time ranges of all steps, for the windows of one width. A range contains the windows and the
/// samples with `first < end <= last`. Both of its ends are window boundaries, and both ascend from
/// step to step.
#[derive(Debug)]
pub(super) struct StepRanges {
    pub(super) boundaries: Boundaries,
    function: SampleFunction,
    pub(super) firsts: Vec<Timestamp>,
    pub(super) lasts: Vec<Timestamp>,
    /// The time by which a rate is divided at each step.
    lengths: Vec<Millis>,
    /// Whether some range is empty, because it contains no window boundary. See
    /// [`Reading::fills_rollups`](crate::reading::Reading::fills_rollups) and [`Self::begin_at`].
    has_empty_ranges: bool,
    /// The requested length of each step's range. It is only kept for `rate` and `increase`, and
    /// only if some range is shorter than its last window. Otherwise it is empty.
    requested: Vec<Millis>,
    lookup: OnceLock<Option<StepLookup>>,
}

/// The number of timestamps that [`count_before`] compares directly before it falls back to a
/// binary search.
const NEAR: usize = 4;

impl StepRanges {
    /// Aligns the range of each step to window boundaries. `steps` yields the evaluation time and
    /// the length of each range.
    pub(super) fn new(
        request: &AggregateRequest,
        steps: impl Iterator<Item = (Timestamp, Millis)>,
        complete_to: Option<Timestamp>,
        boundaries: Boundaries,
        fills_rollups: bool,
    ) -> Self {
        let function = request.function;
        let complete_to = request.only_complete.then_some(complete_to.unwrap_or(Timestamp::MIN));
        let mut has_wider_windows = false;
        let (step_count, _) = steps.size_hint();
        let mut firsts: Vec<Timestamp> = Vec::with_capacity(step_count);
        let mut lasts: Vec<Timestamp> = Vec::with_capacity(step_count);
        let mut requested = Vec::with_capacity(step_count);
        for (time, range) in steps {
            let end = as_of(complete_to, time - request.offset);
            let last = boundaries.at_or_before(end);
            let width = boundaries.width_at(last);
            has_wider_windows |= range < width;
            if range < width && (fills_rollups || !function.is_latest()) {
                firsts.push(last - width);
            } else {
                firsts.push(boundaries.at_or_before(end - range));
            }
            lasts.push(last);
            requested.push(range);
        }
        if !has_wider_windows || function.is_latest() {
            requested = Vec::new();
        }
        let has_empty_ranges = firsts.iter().zip(&lasts).any(|(first, last)| first == last);
        let lengths = firsts.iter().zip(&lasts).map(|(first, last)| *last - *first).collect();
        let lookup = OnceLock::new();
        StepRanges {
            boundaries,
            function,
            firsts,
            lasts,
            lengths,
            has_empty_ranges,
            requested,
            lookup,
        }
    }

    /// Excludes the windows up to `time` from all ranges. Rates are still divided by the original
    /// lengths of the ranges.
    pub(super) fn begin_at(&mut self, time: Timestamp) {
        let boundary = self.boundaries.at_or_before(time);
        for (first, last) in self.firsts.iter_mut().zip(&self.lasts) {
            *first = boundary.min(*last).max(*first);
            self.has_empty_ranges |= first == last;
        }
    }

    /// Returns the steps to which the window with this end adds. The search begins at `near`, which
    /// should be the result for the previous window.
    #[inline(always)]
    pub(super) fn steps_of(&self, end: Timestamp, near: &Range<usize>) -> Range<usize> {
        let start = count_before(&self.lasts, end, near.start);
        if self.function.is_latest() {
            // A counter is cumulative, so the window adds to all later steps.
            start..self.lasts.len()
        } else {
            start..count_before(&self.firsts, end, near.end)
        }
    }

    /// A faster replacement for [`Self::steps_of`], if the steps are close enough to each other.
    pub(super) fn lookup(&self) -> Option<&StepLookup> {
        let lookup = self.lookup.get_or_init(|| {
            let is_cumulative = self.function.is_latest();
            (!is_cumulative)
                .then(|| StepLookup::new(&self.firsts, &self.lasts, self.boundaries.window))?
        });
        lookup.as_ref()
    }

    /// Whether the window with this end, and all earlier ones, add to no step.
    pub(super) fn is_before_all(&self, end: Timestamp) -> bool {
        !self.function.is_latest() && end <= self.firsts[0]
    }

    /// Adds the steps whose ranges have samples of an active range to `found`.
    pub(super) fn add_steps_with(&self, active: ActiveRange, found: &mut Vec<Range<usize>>) {
        let start = self.lasts.partition_point(|last| *last < active.first);
        let end = self.firsts.partition_point(|first| *first < active.last);
        if self.has_empty_ranges {
            let filled = (start..end).filter(|step| self.firsts[*step] < self.lasts[*step]);
            found.extend(filled.map(|step| step..step + 1));
        } else if start < end {
            found.push(start..end);
        }
    }

    /// The width of a step's last window, if the range is shorter than that.
    #[inline]
    pub(super) fn wider_window(&self, step: usize) -> Option<Millis> {
        let range = *self.requested.get(step)?;
        let width = self.boundaries.width_at(self.lasts[step]);
        (range < width).then_some(width)
    }

    /// The value of the function at a step whose windows add up to `sum`.
    #[inline]
    pub(super) fn value(&self, step: usize, sum: f64) -> f64 {
        match self.function {
            SampleFunction::Rate { .. } => self.rate(step, sum),
            SampleFunction::Increase { .. } if self.wider_window(step).is_some() => {
                self.rate(step, sum) * self.requested[step].as_secs_f64()
            }
            SampleFunction::Increase { .. } | SampleFunction::Latest { .. } => sum,
        }
    }

    #[inline]
    pub(super) fn rate(&self, step: usize, sum: f64) -> f64 {
        sum / self.lengths[step].as_secs_f64()
    }
}

/// Returns the number of entries in the sorted `times` that are before `time`. It is fastest if the
/// result is `guess` or slightly more.
#[inline(always)]
fn count_before(times: &[Timestamp], time: Timestamp, guess: usize) -> usize {
    let (earlier, later) = times.split_at(guess);
    if earlier.last().is_some_and(|last| *last >= time) {
        return earlier.partition_point(|other| *other < time);
    }
    match later.first_chunk::<NEAR>() {
        // The distance between two windows of a label set cannot be predicted, so this counts
        // without a branch.
        Some([near @ .., last]) if *last >= time => {
            guess + near.iter().map(|other| usize::from(*other < time)).sum::<usize>()
        }
        _ => guess + later.partition_point(|other| *other < time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_query::Steps;

    fn ranges(function: SampleFunction) -> StepRanges {
        let request = AggregateRequest {
            tenant: Default::default(),
            matchers: Vec::new(),
            steps: Steps {
                start: Timestamp::from_secs(100),
                end: Timestamp::from_secs(145),
                step: Millis::from_secs(15),
            },
            offset: Millis::ZERO,
            function,
            aggregation: None,
            only_complete: true,
        };
        let boundaries = Boundaries { window: Millis::from_secs(10), cutoffs: Default::default() };
        let steps = request.steps.iter().map(|time| (time, function.range()));
        StepRanges::new(&request, steps, Some(Timestamp::from_secs(130)), boundaries, true)
    }

    #[test]
    fn both_ends_of_a_range_move_back_to_a_boundary() {
        let ranges = ranges(SampleFunction::Rate { range: Millis::from_secs(75) });
        assert_eq!(ranges.firsts, [20, 40, 50, 50].map(Timestamp::from_secs));
        assert_eq!(ranges.lasts, [100, 110, 130, 130].map(Timestamp::from_secs));
        assert_eq!([ranges.value(0, 80.0), ranges.value(1, 70.0)], [1.0, 1.0]);
        for near in [0..0, 1..3, 4..4] {
            let steps = [20, 50, 110].map(|end| ranges.steps_of(Timestamp::from_secs(end), &near));
            assert_eq!(steps, [0..0, 0..2, 1..4]);
        }
    }

    #[test]
    fn range_that_is_shorter_than_a_window_has_the_rate_of_the_last_one() {
        let ranges = ranges(SampleFunction::Increase { range: Millis::from_secs(2) });
        assert_eq!([ranges.firsts[1], ranges.lasts[1]], [100, 110].map(Timestamp::from_secs));
        assert_eq!(
            (ranges.value(1, 30.0), ranges.wider_window(1)),
            (6.0, Some(Millis::from_secs(10)))
        );
    }
}
