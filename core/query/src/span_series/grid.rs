//! Computes the timestamps of a group's samples: the ends of its windows, and the times between
//! them at the distance of the windows' width.

use std::collections::BTreeSet;

use tributary_model::{Layout, WindowEnd};
use tributary_store::{GroupHistory, RetentionCutoffs, Tier, TimeRange};

use crate::source::TimeMs;

#[derive(Clone, Copy, Debug)]
pub(super) struct Grid {
    /// The requested time range: `start < time <= end`.
    pub(super) start: TimeMs,
    pub(super) end: TimeMs,
    pub(super) idle: TimeMs,
    pub(super) complete_to: Option<TimeMs>,
    /// Older windows have been merged into wider ones: these are the limits.
    pub(super) cutoffs: RetentionCutoffs,
}

impl Grid {
    /// Returns the timestamps in ascending order.
    pub(super) fn times(&self, history: &GroupHistory) -> Vec<TimeMs> {
        let layouts = || history.layouts.values();
        let ends: BTreeSet<TimeMs> = layouts()
            .flat_map(|layout| layout.windows.ends().iter().zip(layout.windows.counts()))
            .filter(|(_, units)| **units > 0)
            .map(|(end, _)| end.0)
            .collect();
        let finest = layouts().map(|layout| &layout.layout).min_by_key(|l| l.window_ms());
        let (Some(layout), Some(newest)) = (finest, ends.last()) else { return Vec::new() };
        // After the watermark, missing data does not mean that there were no spans.
        let complete_to = self.complete_to.unwrap_or(TimeMs::MIN).max(*newest);
        let until = self.end.min(complete_to);
        let mut times = Vec::new();
        let mut covered_to = TimeMs::MIN;
        let mut covered_tier = None;
        for &end in &ends {
            let tier = self.tier(end);
            if covered_tier.replace(tier) != Some(tier) {
                // Samples of the previous resolution are further apart, so they do not cover this
                // one.
                covered_to = TimeMs::MIN;
            }
            let width = tier.width_ms(layout);
            let idle = self.idle.max(width);
            // Start one window before a group's first delta or its first after an idle time.
            // Otherwise that time is covered already.
            let from = (end - width).max(covered_to.saturating_add(1));
            self.add(&mut times, from, end + idle, end, width, until);
            covered_to = covered_to.max(end + idle);
        }
        times.sort_unstable();
        times.dedup();
        if !history.deleted.is_empty() {
            times.retain(|time| self.has_sample(*time, &ends, layout, &history.deleted));
        }
        times
    }

    /// The resolution at this time.
    fn tier(&self, time: TimeMs) -> Tier {
        self.cutoffs.tier(WindowEnd(time)).unwrap_or(Tier::Hours)
    }

    /// Whether a deleted range has a sample at this time. Only windows that were added after the
    /// delete produce samples, including those before and after them.
    fn has_sample(
        &self,
        time: TimeMs,
        ends: &BTreeSet<TimeMs>,
        layout: &Layout,
        deleted: &[TimeRange],
    ) -> bool {
        let width = self.tier(time).width_ms(layout);
        let mut first = time - self.idle.max(width);
        let mut last = time + width;
        let mut is_deleted = false;
        for range in deleted.iter().filter(|range| range.contains(time)) {
            first = first.max(range.from_ms + 1);
            last = last.min(range.to_ms);
            is_deleted = true;
        }
        !is_deleted || ends.range(first..=last).next().is_some()
    }

    /// Adds the multiples of `width` in `from..=to`, and `end` itself, as far as they are
    /// requested.
    fn add(
        &self,
        times: &mut Vec<TimeMs>,
        from: TimeMs,
        to: TimeMs,
        end: TimeMs,
        width: TimeMs,
        until: TimeMs,
    ) {
        let first = from.max(self.start + 1);
        let mut time = (first + width - 1).div_euclid(width) * width;
        while time <= to.min(until) {
            times.push(time);
            time += width;
        }
        if end > self.start && end <= until {
            times.push(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_model::Delta;
    use tributary_store::{CounterSum, DeltaColumns, LayoutHistory};

    use super::*;

    fn history(ends: &[TimeMs]) -> GroupHistory {
        let layout = Layout::default();
        let mut delta = Delta::default();
        delta.observe(&layout, 1);
        let windows = ends.iter().map(|end| (WindowEnd(*end), delta.clone())).collect();
        let id = layout.id();
        let of_layout = LayoutHistory {
            layout: Arc::new(layout),
            opening: CounterSum::default(),
            windows,
            hidden: DeltaColumns::default(),
        };
        GroupHistory { layouts: [(id, of_layout)].into(), ..GroupHistory::default() }
    }

    const ALL: RetentionCutoffs = RetentionCutoffs {
        raw_ms: i64::MIN,
        minutes_ms: i64::MIN,
        hours_ms: i64::MIN,
        exemplars_ms: i64::MIN,
    };
    const GRID: Grid =
        Grid { start: 0, end: 200_000, idle: 30_000, complete_to: Some(150_000), cutoffs: ALL };

    #[test]
    fn samples_start_one_window_early_and_end_after_the_idle_time() {
        let times = GRID.times(&history(&[50_000]));
        assert_eq!(times, [40_000, 50_000, 60_000, 70_000, 80_000]);
    }

    #[test]
    fn samples_after_a_pause_start_one_window_early_too() {
        let times = GRID.times(&history(&[50_000, 60_000, 120_000]));
        let expected: Vec<_> = (4..=9).chain(11..=15).map(|n| n * 10_000).collect();
        assert_eq!(times, expected);
    }

    #[test]
    fn only_existing_windows_have_samples_after_the_watermark() {
        assert_eq!(GRID.times(&history(&[140_000])), [130_000, 140_000, 150_000]);
        assert_eq!(GRID.times(&history(&[170_000])), [160_000, 170_000]);
        let without_watermark = Grid { complete_to: None, ..GRID };
        assert_eq!(without_watermark.times(&history(&[50_000])), [40_000, 50_000]);
    }

    #[test]
    fn wider_windows_have_samples_further_apart() {
        const H: TimeMs = 3_600_000;
        let cutoffs = RetentionCutoffs { raw_ms: 24 * H, minutes_ms: 24 * H, hours_ms: 0, ..ALL };
        let grid = Grid { end: 30 * H, complete_to: Some(30 * H), cutoffs, ..GRID };
        assert_eq!(grid.times(&history(&[5 * H])), [4 * H, 5 * H, 6 * H]);
        assert_eq!(grid.times(&history(&[5 * H, 8 * H])), [4, 5, 6, 7, 8, 9].map(|h| h * H));
        // Windows at full resolution have their own samples, although those of the hour before
        // extend as far.
        let at_the_cutoff = grid.times(&history(&[24 * H, 24 * H + 20_000]));
        let expected = [23 * H, 24 * H, 24 * H + 10_000, 24 * H + 20_000];
        assert_eq!(at_the_cutoff[..4], expected);
        assert_eq!(at_the_cutoff[4..], [24 * H + 30_000, 24 * H + 40_000, 24 * H + 50_000, 25 * H]);
    }

    #[test]
    fn deleted_range_only_has_samples_of_later_data() {
        let deleted = vec![TimeRange { from_ms: 60_000, to_ms: 90_000 }];
        let times = |ends: &[TimeMs]| {
            let history = GroupHistory { deleted: deleted.clone(), ..history(ends) };
            GRID.times(&history).into_iter().map(|time| time / 10_000).collect::<Vec<_>>()
        };
        assert_eq!(times(&[50_000]), [4, 5, 6]);
        assert_eq!(times(&[50_000, 100_000]), [4, 5, 6, 10, 11, 12, 13]);
        assert_eq!(times(&[50_000, 80_000]), [4, 5, 6, 7, 8, 9, 10, 11]);
        assert_eq!(times(&[70_000]), [6, 7, 8, 9, 10]);
    }

    #[test]
    fn only_the_requested_range_has_samples() {
        let grid = Grid { start: 50_000, end: 60_000, ..GRID };
        assert_eq!(grid.times(&history(&[50_000])), [60_000]);
        assert_eq!(grid.times(&history(&[70_000])), [60_000]);
        assert!(grid.times(&history(&[80_000])).is_empty());
    }
}
