//! Lists the timestamps of a group's samples, for queries that need its series.

use tributary_store::{GroupHistory, RetentionCutoffs};
use tributary_time::{Millis, Timestamp};

use crate::active_ranges::{ActiveRange, ActiveRanges};

#[derive(Clone, Copy, Debug)]
pub(super) struct Grid {
    /// The requested time range: `start < time <= end`.
    pub(super) start: Timestamp,
    pub(super) end: Timestamp,
    pub(super) idle: Millis,
    pub(super) complete_to: Option<Timestamp>,
    /// The times before which windows have been merged into rollups.
    pub(super) cutoffs: RetentionCutoffs,
}

impl Grid {
    /// Returns the timestamps in ascending order.
    pub(super) fn times(&self, history: &GroupHistory) -> Vec<Timestamp> {
        let mut active_ranges = ActiveRanges::new(self.idle, self.complete_to, self.cutoffs);
        active_ranges.begin(&history.deleted);
        for layout_history in history.layouts.values() {
            let windows = layout_history.windows.ends().iter().zip(layout_history.windows.counts());
            for (end, _) in windows.filter(|(_, units)| **units > 0) {
                let end = end.timestamp();
                active_ranges.add(layout_history.layout.window_width(), end, end);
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

    const fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn times_ms(grid: Grid, history: &GroupHistory) -> Vec<i64> {
        grid.times(history).into_iter().map(Timestamp::as_ms).collect()
    }

    fn history(ends: &[i64]) -> GroupHistory {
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
        raw: Timestamp::MIN,
        minutes: Timestamp::MIN,
        hours: Timestamp::MIN,
        exemplars: Timestamp::MIN,
        samples: Timestamp::MIN,
    };
    const GRID: Grid = Grid {
        start: at(0),
        end: at(200_000),
        idle: Millis::from_secs(30),
        complete_to: Some(at(150_000)),
        cutoffs: ALL,
    };

    #[test]
    fn samples_start_one_window_early_and_end_after_the_idle_time() {
        let times = times_ms(GRID, &history(&[50_000]));
        assert_eq!(times, [40_000, 50_000, 60_000, 70_000, 80_000]);
    }

    #[test]
    fn samples_after_a_pause_start_one_window_early_too() {
        let times = times_ms(GRID, &history(&[50_000, 60_000, 120_000]));
        let expected: Vec<_> = (4..=9).chain(11..=15).map(|n| n * 10_000).collect();
        assert_eq!(times, expected);
    }

    #[test]
    fn only_existing_windows_have_samples_after_the_watermark() {
        assert_eq!(times_ms(GRID, &history(&[140_000])), [130_000, 140_000, 150_000]);
        assert_eq!(times_ms(GRID, &history(&[170_000])), [160_000, 170_000]);
        let without_watermark = Grid { complete_to: None, ..GRID };
        assert_eq!(times_ms(without_watermark, &history(&[50_000])), [40_000, 50_000]);
    }

    #[test]
    fn wider_windows_have_samples_further_apart() {
        const H: i64 = Millis::HOUR.as_ms();
        let cutoffs =
            RetentionCutoffs { raw: at(24 * H), minutes: at(24 * H), hours: at(0), ..ALL };
        let grid = Grid { end: at(30 * H), complete_to: Some(at(30 * H)), cutoffs, ..GRID };
        assert_eq!(times_ms(grid, &history(&[5 * H])), [4 * H, 5 * H, 6 * H]);
        assert_eq!(times_ms(grid, &history(&[5 * H, 8 * H])), [4, 5, 6, 7, 8, 9].map(|h| h * H));
        // After the cutoff, the samples of the last hour are as close together as the windows.
        let at_the_cutoff = times_ms(grid, &history(&[24 * H]));
        assert_eq!(at_the_cutoff[..4], [23 * H, 24 * H, 24 * H + 10_000, 24 * H + 20_000]);
        assert_eq!(at_the_cutoff.last(), Some(&(25 * H)));
    }

    #[test]
    fn deleted_range_only_has_samples_of_later_data() {
        let deleted = vec![TimeRange { from: at(60_000), to: at(90_000) }];
        let times = |ends: &[i64]| {
            let history = GroupHistory { deleted: deleted.clone(), ..history(ends) };
            times_ms(GRID, &history).into_iter().map(|time| time / 10_000).collect::<Vec<_>>()
        };
        assert_eq!(times(&[50_000]), [4, 5, 6]);
        assert_eq!(times(&[50_000, 100_000]), [4, 5, 6, 10, 11, 12, 13]);
        assert_eq!(times(&[50_000, 80_000]), [4, 5, 6, 7, 8, 9, 10, 11]);
        assert_eq!(times(&[70_000]), [6, 7, 8, 9, 10]);
    }

    #[test]
    fn only_the_requested_range_has_samples() {
        let grid = Grid { start: at(50_000), end: at(60_000), ..GRID };
        assert_eq!(times_ms(grid, &history(&[50_000])), [60_000]);
        assert_eq!(times_ms(grid, &history(&[70_000])), [60_000]);
        assert!(times_ms(grid, &history(&[80_000])).is_empty());
    }
}
