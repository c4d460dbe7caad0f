//! Lists the timestamps of a group's samples, for queries that need its series.

use tributary_store::{GroupHistory, RetentionCutoffs};

use super::active_ranges::{ActiveRange, ActiveRanges};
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
        let mut active_ranges = ActiveRanges::new(self.idle, self.complete_to, self.cutoffs);
        active_ranges.begin(&history.deleted);
        for layout_history in history.layouts.values() {
            let windows = layout_history.windows.ends().iter().zip(layout_history.windows.counts());
            for (end, _) in windows.filter(|(_, units)| **units > 0) {
                active_ranges.add(layout_history.layout.window_ms().into(), end.0, end.0);
            }
        }
        let mut found = Vec::new();
        active_ranges.find(&mut found);
        let mut times = Vec::new();
        for ActiveRange { boundaries, first, last } in found {
            let mut time = first.max(boundaries.after(self.start));
            while time <= last.min(self.end) {
                times.push(time);
                time = boundaries.after(time);
            }
        }
        times.sort_unstable();
        times.dedup();
        times
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_model::{Delta, Layout, WindowEnd};
    use tributary_store::{CounterSum, DeltaColumns, LayoutHistory, TimeRange};

    use super::*;

    fn history(ends: &[TimeMs]) -> GroupHistory {
        let layout = Layout::default();
        let mut delta = Delta::default();
        delta.observe(&layout, 1);
        let windows = ends.iter().map(|end| (WindowEnd(*end), delta.clone())).collect();
        let id = layout.id();
        let layout_history = LayoutHistory {
            layout: Arc::new(layout),
            opening: CounterSum::default(),
            windows,
            hidden: DeltaColumns::default(),
        };
        GroupHistory { layouts: [(id, layout_history)].into(), ..GroupHistory::default() }
    }

    const ALL: RetentionCutoffs = RetentionCutoffs {
        raw_ms: i64::MIN,
        minutes_ms: i64::MIN,
        hours_ms: i64::MIN,
        exemplars_ms: i64::MIN,
        samples_ms: i64::MIN,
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
        // After the cutoff, the samples of the last hour are as close together as the windows.
        let at_the_cutoff = grid.times(&history(&[24 * H]));
        assert_eq!(at_the_cutoff[..4], [23 * H, 24 * H, 24 * H + 10_000, 24 * H + 20_000]);
        assert_eq!(at_the_cutoff.last(), Some(&(25 * H)));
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
