//! The history of a group as a query gets it, and how it is built from deltas that come in any
//! order.
//!
//! A history has the classic buckets for the bounds that the query names. Fine buckets would take
//! too much memory: they are passed on window by window while they are decoded.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Delta, Layout, LayoutId, WindowEnd};

use super::delta_columns::DeltaColumns;
use super::precision::Thinning;
use crate::delete::TimeRange;
use crate::family::RetentionCutoffs;
use crate::family::blocks::Counts;
use crate::family::totals::CounterSum;

/// A group's deltas in a range of time.
#[derive(Clone, Debug, Default)]
pub struct GroupHistory {
    pub layouts: BTreeMap<LayoutId, LayoutHistory>,
    /// The ranges of time that were deleted, in the order of the deletes. In them, `windows` has
    /// only data that came in after the delete.
    pub deleted: Vec<TimeRange>,
}

/// The part of a group's history that has one layout.
#[derive(Clone, Debug)]
pub struct LayoutHistory {
    pub layout: Arc<Layout>,
    /// The sum of all deltas before the range, or before the data that is still retained, if that
    /// begins later.
    pub opening: CounterSum,
    /// The deltas in the range. Older windows are merged into wider ones: see [`RetentionCutoffs`].
    pub windows: DeltaColumns,
    /// Deleted deltas. They produce no samples, but counters still contain them, as a counter must
    /// not decrease.
    pub hidden: DeltaColumns,
}

/// The fields that are read besides the counts. The parts of a history that it leaves out have
/// undefined values.
#[derive(Clone, Debug, Default)]
pub struct Projection {
    pub sums: bool,
    /// Whether the opening sums are left at zero, so that nothing before the range has to be read.
    pub skips_opening: bool,
    /// The bounds of the classic buckets.
    pub bounds_ns: Option<Arc<[u64]>>,
    /// The windows of the range that end after this time are passed to [`HistoryVisitor::window`].
    pub fine_after_ms: Option<i64>,
    /// The most values that the columns of a history may have.
    pub max_values: Option<usize>,
}

/// Receives the histories of groups, each with the group's index.
pub trait HistoryVisitor {
    /// Receives a delta with its fine buckets. A group's deltas come before its history, in any
    /// order and without the deleted ones.
    fn window(&mut self, _group: usize, _layout: &Arc<Layout>, _end: WindowEnd, _delta: &Delta) {}

    /// The memory of a history is reused for the next one, unless this takes it.
    fn history(&mut self, group: usize, history: &mut GroupHistory);
}

impl<F: FnMut(usize, &mut GroupHistory)> HistoryVisitor for F {
    fn history(&mut self, group: usize, history: &mut GroupHistory) {
        self(group, history);
    }
}

/// Adds deltas of one layout to a group's history.
pub(super) struct HistoryBuilder<'a, V> {
    pub(super) history: &'a mut LayoutHistory,
    /// The history has the windows with `from_ms < end <= to_ms`.
    pub(super) range_ms: (i64, i64),
    pub(super) cutoffs: RetentionCutoffs,
    /// The classic bucket of each fine one.
    pub(super) classic: Option<&'a [u16]>,
    pub(super) thinning: Option<Thinning<'a>>,
    pub(super) fine_after_ms: i64,
    pub(super) group: usize,
    pub(super) visitor: &'a mut V,
}

impl<V: HistoryVisitor> HistoryBuilder<'_, V> {
    #[inline(always)]
    pub(super) fn add(&mut self, end: WindowEnd, delta: &Delta, is_hidden: bool) {
        let LayoutHistory { layout, opening, windows, hidden } = &mut *self.history;
        let bucket =
            self.classic.map(|classic| move |fine: u16| usize::from(classic[usize::from(fine)]));
        // Old windows are merged into wider ones.
        let end = if end.0 > self.cutoffs.raw_ms { end } else { self.cutoffs.window(end) };
        if end.0 <= self.range_ms.0 {
            match bucket {
                Some(bucket) => opening.add_delta(delta, bucket),
                None => opening.add_totals([delta.count.into(), delta.spans.into(), delta.sum]),
            }
        } else if end.0 <= self.range_ms.1 {
            if end.0 > self.fine_after_ms && !is_hidden {
                self.visitor.window(self.group, layout, end, delta);
            }
            if let Some(thinning) = &mut self.thinning {
                thinning.before_adding(end, delta, windows);
            }
            if is_hidden { hidden } else { windows }.add(end, delta, bucket);
        }
    }

    /// Adds whole columns, which is faster than thinning them.
    pub(super) fn add_counts(&mut self, counts: &Counts) {
        let until = |time_ms: i64| counts.ends.partition_point(|end| end.0 <= time_ms);
        // Old windows are merged into wider ones.
        let old = until(self.cutoffs.raw_ms);
        for row in 0..old {
            let count = counts.count[row];
            let spans = counts.spans[row];
            self.add(counts.ends[row], &Delta { count, spans, ..Delta::default() }, false);
        }
        let first = until(self.range_ms.0).max(old);
        let sum = |column: &[u64]| column[old..first].iter().copied().map(u128::from).sum();
        self.history.opening.add_totals([sum(&counts.count), sum(&counts.spans), 0]);
        self.history.windows.extend(counts, first..until(self.range_ms.1).max(first));
    }
}

impl GroupHistory {
    /// Removes all data, and keeps the memory.
    pub(super) fn reset(&mut self) {
        self.deleted.clear();
        for of_layout in self.layouts.values_mut() {
            of_layout.opening.clear();
            of_layout.windows.clear();
            of_layout.hidden.clear();
        }
    }

    pub(super) fn layout(&mut self, id: LayoutId, layout: &Arc<Layout>) -> &mut LayoutHistory {
        self.layouts.entry(id).or_insert_with(|| LayoutHistory {
            layout: layout.clone(),
            opening: CounterSum::default(),
            windows: DeltaColumns::default(),
            hidden: DeltaColumns::default(),
        })
    }

    /// The number of values in all columns.
    pub(super) fn values(&self) -> usize {
        self.layouts.values().map(|of| of.windows.values() + of.hidden.values()).sum()
    }

    /// Sorts the windows, and removes layouts without any data up to the end of the range.
    pub(super) fn finish(&mut self) {
        self.layouts.retain(|_, of| {
            of.windows.sort();
            of.hidden.sort();
            !of.windows.is_empty() || !of.hidden.is_empty() || of.opening != CounterSum::default()
        });
    }
}
