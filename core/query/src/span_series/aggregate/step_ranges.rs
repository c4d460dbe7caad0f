//! The range of samples that each step of a query reads, on the grid of windows.

use std::ops::Range;

use crate::eval::Samples;
use crate::source::{AggregateRequest, TimeMs};

/// For each step, the end of its time range, and the first and the last time in it at which a
/// series can have a sample. These are the same for all groups with windows of one width.
#[derive(Clone, Debug)]
pub(super) struct StepRanges {
    pub(super) width_ms: TimeMs,
    pub(super) range_ms: TimeMs,
    ranges: Vec<StepRange>,
    /// The greatest result of `lead`.
    greatest_lead: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StepRange {
    pub(super) end: TimeMs,
    /// The first multiple of the window width in the range. For a count, the one before.
    pub(super) first: TimeMs,
    /// The last one. It is before `first` if the range contains none.
    pub(super) last: TimeMs,
}

impl StepRanges {
    pub(super) fn of(
        request: &AggregateRequest,
        complete_to: Option<TimeMs>,
        width_ms: TimeMs,
    ) -> Self {
        let range_ms = request.function.range_ms();
        let complete_to = request.only_complete.then_some(complete_to.unwrap_or(TimeMs::MIN));
        let of = |time: TimeMs| {
            let end = Samples::as_of(complete_to, time - request.offset);
            let before = (end - range_ms).div_euclid(width_ms) * width_ms;
            let first = if request.function.is_count() { before } else { before + width_ms };
            StepRange { end, first, last: end.div_euclid(width_ms) * width_ms }
        };
        let ranges: Vec<_> = request.steps.iter().map(of).collect();
        let leads = ranges.iter().filter(|range| range.last > range.first);
        let leads = leads.map(|range| range.lead(range_ms));
        StepRanges { width_ms, range_ms, greatest_lead: leads.fold(0.0, f64::max), ranges }
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn at(&self, step: usize) -> StepRange {
        self.ranges[step]
    }

    /// The steps whose ranges overlap a stretch of samples, which is given by its first and its
    /// last one.
    pub(super) fn steps_in(&self, samples: Option<(TimeMs, TimeMs)>) -> Range<usize> {
        let Some((first, last)) = samples else { return 0..0 };
        let from = self.ranges.partition_point(|range| range.last < first);
        let to = self.ranges.partition_point(|range| range.first <= last);
        from..to.max(from)
    }

    /// The time between the start of a step's range and its first sample, divided by the time
    /// between its first and its last sample.
    pub(super) fn lead(&self, step: usize) -> f64 {
        self.ranges[step].lead(self.range_ms)
    }

    pub(super) fn greatest_lead(&self) -> f64 {
        self.greatest_lead
    }

    /// By what the integer sums of each step are multiplied: for an increase, the range divided by
    /// its sampled part.
    pub(super) fn scale(&self, step: usize) -> f64 {
        let sampled_ms = self.ranges[step].sampled_ms();
        if sampled_ms > 0 { self.range_ms as f64 / sampled_ms as f64 } else { 0.0 }
    }
}

impl StepRange {
    /// The time between the first and the last sample of a series that has all samples.
    fn sampled_ms(&self) -> TimeMs {
        self.last - self.first
    }

    fn lead(&self, range_ms: TimeMs) -> f64 {
        (self.first - (self.end - range_ms)) as f64 / self.sampled_ms() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SampleFunction;
    use crate::steps::Steps;

    #[test]
    fn ranges_begin_after_their_start_and_include_their_end() {
        let request = AggregateRequest {
            tenant: Default::default(),
            matchers: Vec::new(),
            steps: Steps { start: 100_000, end: 130_000, step: 15_000 },
            offset: 0,
            function: SampleFunction::Increase { range_ms: 30_000 },
            aggregation: None,
            only_complete: true,
        };
        let ranges = StepRanges::of(&request, Some(120_000), 10_000);
        let seen: Vec<_> = (0..3).map(|step| ranges.at(step)).collect();
        let seen: Vec<_> = seen.iter().map(|range| (range.end, range.first, range.last)).collect();
        let expected =
            [(100_000, 80_000, 100_000), (115_000, 90_000, 110_000), (120_000, 100_000, 120_000)];
        assert_eq!(seen, expected);
        assert_eq!(ranges.scale(0), 1.5);
        assert_eq!(ranges.greatest_lead(), 0.5);
    }
}
