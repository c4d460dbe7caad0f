//! Chooses the coarsest summaries that give a query the same answer as the blocks, and merges the
//! windows that it need not tell apart.

use tributary_model::{Delta, Layout, WindowEnd};

use super::delta_columns::DeltaColumns;
use crate::family::TimePartition;
use crate::family::blocks::summary::Resolution;

/// The values that a reader needs to know exactly. Apart from that, it accepts windows that were
/// added to later ones.
#[derive(Clone, Debug)]
pub struct Precision {
    /// The times at which the reader needs the counters, in ascending order.
    pub cuts_ms: Vec<i64>,
    /// The length of a gap between two windows above which the reader needs both of its ends.
    pub pause_ms: i64,
}

/// Consecutive partitions that are read in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionRun {
    /// The starts of the partitions are in `from_ms..until_ms`.
    pub(super) from_ms: i64,
    pub(super) until_ms: i64,
    /// `None` if the blocks themselves are read.
    pub(super) resolution: Option<Resolution>,
}

/// Merges windows while they are read, as a summary does. So the size of a history depends on the
/// steps of the query.
pub(super) struct Thinning<'a> {
    precision: &'a Precision,
    /// The index of the first cut that is not before the last row.
    next_cut: usize,
}

impl Thinning<'_> {
    /// Moves the last row to the window that is added next, if there is no cut between them and no
    /// gap is lost.
    #[inline(always)]
    pub(super) fn before_adding(
        &mut self,
        end: WindowEnd,
        delta: &Delta,
        windows: &mut DeltaColumns,
    ) {
        // Windows without spans make no samples.
        let have_spans = matches!(windows.counts(), [.., (1..), (1..)]) && delta.count > 0;
        let ([.., kept, last], true) = (&mut windows.ends[..], have_spans) else { return };
        let Precision { cuts_ms, pause_ms } = self.precision;
        if self.next_cut > 0 && cuts_ms[self.next_cut - 1] >= last.0 {
            self.next_cut = cuts_ms.partition_point(|cut| *cut < last.0);
        }
        self.next_cut += cuts_ms[self.next_cut..].iter().take_while(|cut| **cut < last.0).count();
        let latest_ms = cuts_ms
            .get(self.next_cut)
            .copied()
            .unwrap_or(i64::MAX)
            .min(kept.0.saturating_add(*pause_ms));
        if *kept < *last && *last < end && end.0 <= latest_ms {
            *last = end;
        }
    }
}

impl Precision {
    /// For deltas that begin with those of this time.
    pub(super) fn thinning(&self, from_ms: i64) -> Thinning<'_> {
        Thinning { precision: self, next_cut: self.cuts_ms.partition_point(|cut| *cut < from_ms) }
    }

    /// Divides the raw partitions from that which starts at `from_ms` up to `until_ms`, all within
    /// one month. They must all have windows as wide as those of `layout`.
    pub(super) fn runs(&self, layout: &Layout, from_ms: i64, until_ms: i64) -> Vec<PartitionRun> {
        let partition = TimePartition::of(layout);
        let width_ms = i64::from(layout.window_ms());
        let mut runs = Vec::<PartitionRun>::new();
        let mut start_ms = from_ms;
        while start_ms < until_ms {
            let end_ms = partition.end(start_ms);
            let later = &self.cuts_ms[self.cuts_ms.partition_point(|cut| *cut <= start_ms)..];
            let inside = &later[..later.partition_point(|cut| *cut < end_ms)];
            let resolution = Resolution::ALL.into_iter().find(|resolution| {
                resolution.interval_ms() <= self.pause_ms
                    && inside.iter().all(|cut| resolution.next_cut(*cut, width_ms) == *cut)
            });
            match runs.last_mut() {
                Some(run) if run.resolution == resolution => run.until_ms = end_ms,
                _ => runs.push(PartitionRun { from_ms: start_ms, until_ms: end_ms, resolution }),
            }
            start_ms = end_ms;
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn each_partition_gets_the_coarsest_resolution_that_has_its_cuts() {
        let cuts_ms = vec![
            HOUR + 20_000,
            9 * HOUR + 600_000,
            17 * HOUR - 290_000,
            17 * HOUR,
            33 * HOUR + 10_000,
        ];
        let runs = |pause_ms| {
            let runs = Precision { cuts_ms: cuts_ms.clone(), pause_ms }.runs(
                &Layout::default(),
                0,
                35 * HOUR,
            );
            Vec::from_iter(runs.into_iter().map(|run| (run.until_ms / HOUR, run.resolution)))
        };
        assert_eq!(
            runs(HOUR),
            [(8, None), (16, Some(Resolution::FiveMinutes)), (40, Some(Resolution::Hour))]
        );
        assert_eq!(runs(HOUR - 1), [(8, None), (40, Some(Resolution::FiveMinutes))]);
    }
}
