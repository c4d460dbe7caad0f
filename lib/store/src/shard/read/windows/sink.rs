//! The last step of a decoded window, on its way to the visitor or into the opening sum.

use std::sync::Arc;

use tributary_model::{Delta, Layout, WindowEnd};
use tributary_time::Timestamp;

use super::plan::ReadPlan;
use super::visitor::WindowVisitor;
use crate::counter_sum::CounterSum;
use crate::delete::TimeRange;
use crate::family::blocks::{Block, TakeWindows, Window, WindowCounts};
use crate::family::{RetentionCutoffs, Tier};

/// The receiver of the decoded windows of one entry or batch. It adds those before the range to the
/// opening sum, and passes the others to the visitor.
pub(super) struct Sink<'s, V> {
    layout: &'s Arc<Layout>,
    opening: &'s mut CounterSum,
    visitor: &'s mut V,
    from: Timestamp,
    needs_buckets: bool,
    cutoffs: RetentionCutoffs,
    /// The retention cutoff of the run's tier. Windows that end at or before it are passed to the
    /// visitor with their times rounded to the coarser tier, as if they were downsampled already.
    coarser_to: Timestamp,
}

impl<'s, V: WindowVisitor> Sink<'s, V> {
    pub(super) fn new(
        plan: &ReadPlan<'_>,
        layout: &'s Arc<Layout>,
        opening: &'s mut CounterSum,
        tier: Tier,
        visitor: &'s mut V,
    ) -> Self {
        let cutoffs = plan.range.cutoffs;
        Sink {
            layout,
            opening,
            visitor,
            from: plan.range.from,
            needs_buckets: plan.request.buckets,
            cutoffs,
            coarser_to: cutoffs.for_tier(tier),
        }
    }

    #[inline(always)]
    pub(super) fn add(&mut self, mut first: WindowEnd, mut last: WindowEnd, delta: &Delta) {
        if last.timestamp() <= self.from {
            return self.add_to_opening(delta);
        }
        if last.timestamp() <= self.coarser_to {
            first = self.cutoffs.window(first);
            last = self.cutoffs.window(last);
        }
        self.visitor.window(self.layout, first, last, delta);
    }

    #[inline]
    fn add_to_opening(&mut self, delta: &Delta) {
        if self.needs_buckets {
            self.opening.add_delta(delta, usize::from);
        } else {
            self.opening.add_totals(delta.count.into(), delta.spans.into(), delta.sum);
        }
    }

    pub(super) fn add_hidden(&mut self, end: WindowEnd, delta: &Delta) {
        if end.timestamp() <= self.from {
            self.add_to_opening(delta);
        } else {
            self.visitor.hidden(self.layout, self.cutoffs.window(end), delta);
        }
    }

    /// Adds the windows of a decoded block that lie in `ranges`, and returns their number.
    pub(super) fn add_block(
        &mut self,
        block: &Block,
        ranges: &[TimeRange],
        with_hidden: bool,
    ) -> usize {
        let is_wanted = |window: &&Window| {
            let at = ranges.partition_point(|range| range.to < window.end.timestamp());
            ranges.get(at).is_some_and(|range| range.contains(window.end.timestamp()))
        };
        let mut passed = 0;
        for window in block.visible.as_slice().iter().filter(is_wanted) {
            self.add(window.first, window.end, &window.delta);
            passed += 1;
        }
        if with_hidden {
            for window in block.hidden.as_slice().iter().filter(is_wanted) {
                self.add_hidden(window.end, &window.delta);
            }
        }
        passed
    }
}

impl<V: WindowVisitor> TakeWindows for Sink<'_, V> {
    #[inline(always)]
    fn window(&mut self, first: WindowEnd, last: WindowEnd, delta: &Delta) {
        self.add(first, last, delta);
    }

    fn counts(&mut self, windows: WindowCounts<'_>) {
        if windows.firsts[0].timestamp() > self.from.max(self.coarser_to) {
            self.visitor.counts(self.layout, windows);
        } else {
            windows.for_each(|first, last, delta| self.add(first, last, delta));
        }
    }
}
