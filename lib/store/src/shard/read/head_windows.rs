//! Adds deltas of the head to a group's history, column by column.

use tributary_model::{DeltaSink, WindowEnd};

use crate::family::RetentionCutoffs;
use crate::family::delta_columns::DeltaColumns;
use crate::family::totals::CounterSum;

pub(super) struct HeadWindows<'a> {
    /// Receives the windows that end in `from_ms < end <= to_ms`.
    pub(super) windows: &'a mut DeltaColumns,
    /// Receives the earlier ones.
    pub(super) opening: &'a mut CounterSum,
    pub(super) range_ms: (i64, i64),
    pub(super) cutoffs: RetentionCutoffs,
    /// Where the buckets of the current window go.
    current: Target,
}

#[derive(Clone, Copy, Debug)]
enum Target {
    Row(usize),
    Opening,
    /// The window ends after the range.
    Nothing,
}

impl<'a> HeadWindows<'a> {
    pub(super) fn new(
        windows: &'a mut DeltaColumns,
        opening: &'a mut CounterSum,
        range_ms: (i64, i64),
        cutoffs: RetentionCutoffs,
    ) -> Self {
        HeadWindows { windows, opening, range_ms, cutoffs, current: Target::Nothing }
    }
}

impl DeltaSink for HeadWindows<'_> {
    #[inline]
    fn window(&mut self, end: WindowEnd, count: u64, sum_us: u128) {
        // Old windows are merged into wider ones.
        let end = if end.0 > self.cutoffs.raw_ms { end } else { self.cutoffs.window(end) };
        self.current = if end.0 <= self.range_ms.0 {
            self.opening.count = self.opening.count.wrapping_add(count.into());
            self.opening.sum_us = self.opening.sum_us.wrapping_add(sum_us);
            self.opening.buckets.resize(self.windows.buckets.len(), 0);
            Target::Opening
        } else if end.0 <= self.range_ms.1 {
            let row = self.windows.row_of(end);
            self.windows.count[row] = self.windows.count[row].wrapping_add(count);
            if sum_us > 0 {
                add(&mut self.windows.sum_us, row, sum_us, u128::wrapping_add);
            }
            Target::Row(row)
        } else {
            Target::Nothing
        };
    }

    #[inline]
    fn bucket(&mut self, bucket: usize, units: u64) {
        match self.current {
            Target::Row(row) => {
                add(&mut self.windows.buckets[bucket], row, units, u64::wrapping_add);
            }
            Target::Opening => {
                let sum = &mut self.opening.buckets[bucket];
                *sum = sum.wrapping_add(units.into());
            }
            Target::Nothing => {}
        }
    }
}

/// Adds to one row of a column. Zeros at the end of the column may be missing.
fn add<T: Copy + Default>(column: &mut Vec<T>, row: usize, value: T, sum: impl Fn(T, T) -> T) {
    if column.len() <= row {
        column.resize(row, T::default());
        column.push(value);
    } else {
        column[row] = sum(column[row], value);
    }
}
