//! Finds the samples that a selector reads at each evaluation time.

use std::ops::Range;

use tributary_time::{Millis, Timestamp};

use super::samples::Samples;
use crate::plan::Scan;
use crate::rollups::Rollups;
use crate::steps::Steps;

/// The samples `from..until` of a series, which are those in the time range
/// `start < timestamp <= end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SampleRange {
    /// The start of the time range, which is excluded.
    pub(crate) start: Timestamp,
    /// The end of the time range: the evaluation time minus the offset, or earlier if the series is
    /// not complete.
    pub(crate) end: Timestamp,
    pub(crate) from: usize,
    pub(crate) until: usize,
}

/// The time ranges that a selector reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SelectorRanges {
    pub(crate) steps: Steps,
    pub(crate) offset: Millis,
    /// The time of an `@` modifier. If it is set, all steps read the range of this time instead of
    /// their own.
    pub(crate) at: Option<Timestamp>,
    pub(crate) length: Millis,
    /// The times before which series of deltas have a sample only for each minute or
    /// hour. A range that lies between two such samples gets the earlier one, instead of being
    /// empty.
    pub(crate) rollups: Rollups,
}

impl SelectorRanges {
    pub(crate) fn for_scan(scan: &Scan, steps: Steps, lookback: Millis) -> Self {
        let length = scan.range.unwrap_or(lookback);
        SelectorRanges {
            steps,
            offset: scan.offset,
            at: scan.at,
            length,
            rollups: Rollups::default(),
        }
    }

    /// Returns the sample range of each evaluation time.
    pub(crate) fn over(
        &self,
        times: &[Timestamp],
        complete_to: Option<Timestamp>,
    ) -> impl Iterator<Item = SampleRange> {
        self.over_steps(0..self.steps.count(), times, complete_to)
    }

    /// Returns the sample ranges of some evaluation times, given by their indexes. Ranges only move
    /// forward, so the series is scanned once.
    pub(crate) fn over_steps(
        &self,
        steps: Range<usize>,
        times: &[Timestamp],
        complete_to: Option<Timestamp>,
    ) -> impl Iterator<Item = SampleRange> {
        let ranges = *self;
        let end_of = move |step: usize| {
            let time = ranges.at.unwrap_or(ranges.steps.at(step));
            Samples::as_of(complete_to, time - ranges.offset)
        };
        let first = end_of(steps.start);
        let mut from = times.partition_point(|time| *time <= first - ranges.length);
        let mut until = from + times[from..].partition_point(|time| *time <= first);
        steps.map(move |step| {
            let end = end_of(step);
            let start = end - ranges.length;
            until += times[until..].iter().take_while(|&&t| t <= end).count();
            from += times[from..].iter().take_while(|&&t| t <= start).count();
            let is_in_rollup = from == until
                && complete_to.is_some()
                && until > 0
                && ranges.rollups.end_before(end) == Some(times[until - 1]);
            SampleRange { start, end, from: from - usize::from(is_in_rollup), until }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(ranges: SelectorRanges, complete_to: Option<Timestamp>) -> Vec<(usize, usize)> {
        let times = [10, 20, 30, 40, 50].map(Timestamp::from_secs);
        ranges.over(&times, complete_to).map(|w| (w.from, w.until)).collect()
    }

    fn ranges(offset: Millis) -> SelectorRanges {
        let steps = Steps::from_ms(30_000, 60_000, 10_000);
        SelectorRanges::for_scan(&Scan { offset, ..Scan::default() }, steps, Millis::from_secs(20))
    }

    #[test]
    fn ranges_exclude_their_start_and_include_their_end() {
        assert_eq!(seen(ranges(Millis::ZERO), None), [(1, 3), (2, 4), (3, 5), (4, 5)]);
    }

    #[test]
    fn an_offset_moves_the_whole_window() {
        let back = ranges(Millis::from_secs(10));
        assert_eq!(seen(back, None), [(0, 2), (1, 3), (2, 4), (3, 5)]);
        let ahead = ranges(Millis::from_secs(-10));
        assert_eq!(seen(ahead, None), [(2, 4), (3, 5), (4, 5), (5, 5)]);
    }

    #[test]
    fn incomplete_series_is_evaluated_at_its_complete_time() {
        let complete_to = Some(Timestamp::from_secs(35));
        assert_eq!(seen(ranges(Millis::ZERO), complete_to), [(1, 3), (1, 3), (1, 3), (1, 3)]);
    }
}
