//! Chooses for each part of a range the coarsest sums that no cut divides.
//!
//! ```text
//!  cut 09:47:20     09:50        10:00                 14:00        14:25     14:26:40 cut
//!      ├── windows ───┼── 5 min ───┼────── hours ────────┼── 5 min ───┼── windows ──┤
//! ```

use crate::delete::TimeRange;
use crate::family::blocks::summary::Resolution;

/// A range of time, divided by where its windows are read. Each list is in ascending order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resolutions {
    hours: Vec<TimeRange>,
    five_minutes: Vec<TimeRange>,
    /// What is left for the blocks.
    pub(super) windows: Vec<TimeRange>,
}

impl Resolutions {
    pub(super) fn only_windows(range: TimeRange) -> Self {
        Resolutions { windows: vec![range], ..Resolutions::default() }
    }

    /// Divides the range from the first to the last of `cuts_ms`, which ascend.
    pub(super) fn between(cuts_ms: &[i64]) -> Self {
        let mut resolutions = Resolutions::default();
        for pair in cuts_ms.windows(2) {
            let range = TimeRange { from_ms: pair[0], to_ms: pair[1] };
            let Some(fine) = whole_intervals(range, Resolution::FiveMinutes) else {
                append(&mut resolutions.windows, range);
                continue;
            };
            append_margins(&mut resolutions.windows, range, fine);
            match whole_intervals(fine, Resolution::Hour) {
                Some(coarse) => {
                    append_margins(&mut resolutions.five_minutes, fine, coarse);
                    append(&mut resolutions.hours, coarse);
                }
                None => append(&mut resolutions.five_minutes, fine),
            }
        }
        resolutions
    }

    /// The ranges that are read from the summaries of this resolution.
    pub(super) fn sums(&self, resolution: Resolution) -> &[TimeRange] {
        match resolution {
            Resolution::Hour => &self.hours,
            Resolution::FiveMinutes => &self.five_minutes,
        }
    }
}

/// The part of a range that consists of whole intervals, if there is one.
fn whole_intervals(range: TimeRange, resolution: Resolution) -> Option<TimeRange> {
    let length_ms = resolution.interval_ms();
    let to_next_ms = (length_ms - range.from_ms.rem_euclid(length_ms)) % length_ms;
    let from_ms = range.from_ms.checked_add(to_next_ms)?;
    let to_ms = range.to_ms.checked_sub(range.to_ms.rem_euclid(length_ms))?;
    (from_ms < to_ms).then_some(TimeRange { from_ms, to_ms })
}

/// Appends the parts of `outer` before and after `inner`.
fn append_margins(ranges: &mut Vec<TimeRange>, outer: TimeRange, inner: TimeRange) {
    append(ranges, TimeRange { from_ms: outer.from_ms, to_ms: inner.from_ms });
    append(ranges, TimeRange { from_ms: inner.to_ms, to_ms: outer.to_ms });
}

fn append(ranges: &mut Vec<TimeRange>, range: TimeRange) {
    if range.is_empty() {
        return;
    }
    match ranges.last_mut() {
        Some(last) if last.to_ms == range.from_ms => last.to_ms = range.to_ms,
        _ => ranges.push(range),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    /// The minutes that are read from hourly sums, from sums by five minutes, and from blocks.
    fn divided(cuts: &[i64]) -> [Vec<(i64, i64)>; 3] {
        let cuts_ms = Vec::from_iter(cuts.iter().map(|minute| minute * MINUTE_MS));
        let Resolutions { hours, five_minutes, windows } = Resolutions::between(&cuts_ms);
        let minutes = |range: TimeRange| (range.from_ms / MINUTE_MS, range.to_ms / MINUTE_MS);
        [hours, five_minutes, windows].map(|ranges| ranges.into_iter().map(minutes).collect())
    }

    #[test]
    fn fine_sums_are_read_only_around_cuts() {
        assert_eq!(
            divided(&[-13, 120, 239, 240, 240, 307]),
            [
                vec![(0, 180), (240, 300)],
                vec![(-10, 0), (180, 235), (300, 305)],
                vec![(-13, -10), (235, 240), (305, 307)],
            ]
        );
    }

    #[test]
    fn short_steps_read_one_range_of_windows() {
        assert_eq!(divided(&[0, 2, 4, 6, 8, 10]), [vec![], vec![], vec![(0, 10)]]);
    }

    #[test]
    fn the_ends_of_time_are_read_as_windows() {
        let Resolutions { hours, windows, .. } = Resolutions::between(&[i64::MIN, i64::MAX]);
        assert_eq!(hours.len(), 1);
        assert_eq!([windows[0].from_ms, windows[1].to_ms], [i64::MIN, i64::MAX]);
    }
}
