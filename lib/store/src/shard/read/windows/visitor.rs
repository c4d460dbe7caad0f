//! The receiver of the windows that a read decodes.

use std::sync::Arc;

use tributary_model::{Delta, Layout, WindowEnd};

use crate::counter_sum::CounterSum;
use crate::delete::TimeRange;
use crate::family::blocks::WindowCounts;

/// Receives the windows of one group after the other: see
/// [`View::read_windows`](crate::View::read_windows).
///
/// A group's windows come in any order, but mostly in ascending sequences, and the same end may
/// come several times. Each layout is the `Arc` that [`View::layouts`](crate::View::layouts)
/// returns, so layouts can be told apart by their address.
pub trait WindowVisitor {
    /// Called before the windows of each group. `group` is its index among the groups of the read,
    /// and `deleted` has the time ranges of its deletes, in the order of the deletes.
    fn begin(&mut self, group: usize, deleted: &[TimeRange]);

    /// Receives a window, or the sum of several. `first` and `last` are the ends of the first and
    /// the last of them that have spans. If `delta.count` is 0, none has spans, and both are the
    /// end of one of them.
    fn window(&mut self, layout: &Arc<Layout>, first: WindowEnd, last: WindowEnd, delta: &Delta);

    /// Receives several windows or sums that need no durations and buckets. Most queries read only
    /// these, and a loop over their columns is several times as fast as a call for each.
    fn counts(&mut self, layout: &Arc<Layout>, windows: WindowCounts<'_>) {
        windows.for_each(|first, last, delta| self.window(layout, first, last, delta));
    }

    /// Receives a deleted window, if the request is for counters.
    fn hidden(&mut self, _layout: &Arc<Layout>, _end: WindowEnd, _delta: &Delta) {}

    /// Receives a part of the sum of all deltas before the range, if the request is for counters.
    /// Its buckets are the fine ones of the layout.
    fn opening(&mut self, _layout: &Arc<Layout>, _sum: &CounterSum) {}

    /// Called after all windows and opening sums of the current group.
    fn end(&mut self);
}
