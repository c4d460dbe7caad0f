//! Finds the steps to which a window adds, without a search.
//!
//! If the ranges of a query begin inside minutes, as Grafana's do, the store's sums cannot serve
//! them. A day of 500 services then adds up eight million windows. A search for the steps of each
//! has to wait for that of the window before. Lookups in a table do not depend on each other.

use std::ops::Range;

use tributary_time::{Millis, Timestamp};

/// The most entries of a table. Longer time ranges are mostly read from the store's sums.
const MAX_ENTRIES: i64 = 1 << 16;
/// The most entries for each step. A table with more would take too long to fill for a small read.
const ENTRIES_PER_STEP: i64 = 64;

#[derive(Debug)]
pub(super) struct StepLookup {
    /// The start of the first range.
    start: Timestamp,
    /// 2^64 divided by the time between two entries, since a multiplication is faster than a division.
    reciprocal: u64,
    /// The steps of a window that ends within each interval after `start`.
    entries: Vec<Range<u32>>,
}

impl StepLookup {
    /// Creates the table for the ranges `first < end <= last`, whose ends are boundaries of windows of
    /// this width, or of rollups. Returns `None` if it would be too large.
    pub(super) fn new(firsts: &[Timestamp], lasts: &[Timestamp], window: Millis) -> Option<Self> {
        let start = *firsts.first()?;
        let length = lasts.last()?.saturating_since(start);
        let interval =
            if Millis::MINUTE % window == Millis::ZERO { window } else { Millis::SECOND };
        let count = length / interval;
        let is_aligned = |time: &Timestamp| time.offset_in(interval) == Millis::ZERO;
        if count > MAX_ENTRIES.min(ENTRIES_PER_STEP * firsts.len() as i64)
            || !firsts.iter().chain(lasts).all(is_aligned)
        {
            return None;
        }
        let mut entries = Vec::with_capacity(count as usize);
        let mut steps = 0..0;
        for end in (1..=count).map(|number| start + number * interval) {
            while lasts.get(steps.start as usize).is_some_and(|last| *last < end) {
                steps.start += 1;
            }
            while firsts.get(steps.end as usize).is_some_and(|first| *first < end) {
                steps.end += 1;
            }
            entries.push(steps.clone());
        }
        Some(StepLookup { start, reciprocal: u64::MAX / interval.as_ms() as u64 + 1, entries })
    }

    /// The steps to which the window with this end adds.
    #[inline(always)]
    pub(super) fn steps_of(&self, end: Timestamp) -> Range<usize> {
        // The quotient is exact up to 2^32, and a larger one is beyond the entries in any case.
        let offset_ms = end.as_ms().wrapping_sub(self.start.as_ms()).wrapping_sub(1) as u64;
        let index = (u128::from(offset_ms) * u128::from(self.reciprocal)) >> 64;
        self.entries
            .get(index as usize)
            .map_or(0..0, |steps| steps.start as usize..steps.end as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_adds_to_the_steps_whose_ranges_contain_its_end() {
        for (window_s, step_s, range_s) in [(10, 120, 300), (10, 60, 20), (45, 45, 90), (1, 7, 7)] {
            let at = |seconds: i64| Timestamp::from_secs(9000 + seconds);
            let lasts: Vec<_> = (0..20).map(|step| at(step * step_s)).collect();
            let firsts: Vec<_> = (0..20).map(|step| at(step * step_s - range_s)).collect();
            let lookup = StepLookup::new(&firsts, &lasts, Millis::from_secs(window_s)).unwrap();
            for end in (-400_000..2_500_000).step_by(500).map(|ms| at(0) + Millis::from_ms(ms)) {
                let expected = (0..20).filter(|step| firsts[*step] < end && end <= lasts[*step]);
                assert!(lookup.steps_of(end).eq(expected), "{end:?} at steps of {step_s} s");
            }
        }
    }
}
