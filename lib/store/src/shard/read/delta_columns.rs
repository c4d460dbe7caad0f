//! The deltas of one group and layout as a query gets them: in columns, with a row for each window.
//!
//! Rows are ordered by the end of their window. A column may lack zeros at its end, and is empty if
//! it was not read.

use std::ops::Range;

use tributary_model::{Delta, WindowEnd};
use tributary_time::Timestamp;

use crate::counter_sum::CounterSum;

/// The deltas of one group and layout, in columns, with one row for each window.
#[derive(Clone, Debug, Default)]
pub struct DeltaColumns {
    ends: Vec<WindowEnd>,
    /// The weighted number of spans in each window. Like `spans`, it is always as long as `ends`.
    count: Vec<u64>,
    spans: Vec<u64>,
    sum: Vec<u128>,
    /// One column for each classic bucket, up to the highest that has spans.
    buckets: Vec<Vec<u64>>,
    /// Whether a row was added before an earlier one, so that the rows have to be sorted.
    is_unsorted: bool,
}

impl DeltaColumns {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn ends(&self) -> &[WindowEnd] {
        &self.ends
    }

    /// The numbers of calls, in units of 1/1024.
    pub fn counts(&self) -> &[u64] {
        &self.count
    }

    /// The numbers of spans that were seen.
    pub fn spans(&self) -> &[u64] {
        &self.spans
    }

    pub fn sums(&self) -> &[u128] {
        &self.sum
    }

    /// The columns of the classic buckets. Those at the end are missing if they have no spans.
    pub fn buckets(&self) -> &[Vec<u64>] {
        &self.buckets
    }

    /// Number of windows that end at `time` or before.
    pub fn until(&self, time: Timestamp) -> usize {
        self.ends.partition_point(|end| end.timestamp() <= time)
    }

    /// The rows as deltas, whose buckets are the classic ones.
    pub fn deltas(&self) -> impl Iterator<Item = (WindowEnd, Delta)> {
        self.ends.iter().enumerate().map(|(row, end)| (*end, self.delta(row)))
    }

    pub fn add_to(&self, rows: Range<usize>, totals: &mut CounterSum) {
        fn sum<T: Copy + Into<u128>>(column: &[T], rows: &Range<usize>) -> u128 {
            let values = column.iter().take(rows.end).skip(rows.start);
            values.fold(0, |sum, value| sum.wrapping_add((*value).into()))
        }
        if rows.is_empty() {
            return;
        }
        totals.add_totals(sum(&self.count, &rows), sum(&self.spans, &rows), sum(&self.sum, &rows));
        for (bucket, column) in
            self.buckets.iter().enumerate().filter(|(_, column)| !column.is_empty())
        {
            totals.add_bucket(bucket, sum(column, &rows));
        }
    }

    /// The number of values in all columns.
    pub(super) fn values(&self) -> usize {
        3 * self.len() + 2 * self.sum.len() + self.buckets.iter().map(Vec::len).sum::<usize>()
    }

    /// Adds a delta to the last row if that has the same end, or else as a new row. `bucket` maps
    /// each of the delta's buckets to its column, and must keep their order; without it, buckets
    /// are ignored. Call [`DeltaColumns::sort`] after the last delta.
    #[inline(always)]
    pub(super) fn add(
        &mut self,
        end: WindowEnd,
        delta: &Delta,
        bucket: Option<impl Fn(u16) -> usize>,
    ) {
        let last = self.ends.last().copied();
        if last != Some(end) {
            self.is_unsorted |= last > Some(end);
            self.ends.push(end);
            self.count.push(0);
            self.spans.push(0);
        }
        let row = self.len() - 1;
        self.count[row] = self.count[row].wrapping_add(delta.count);
        self.spans[row] = self.spans[row].wrapping_add(delta.spans);
        if delta.sum > 0 {
            self.sum.resize(row + 1, 0);
            self.sum[row] = self.sum[row].wrapping_add(delta.sum);
        }
        let (Some(bucket), Some(first), Some(last)) =
            (bucket, delta.buckets.first(), delta.buckets.last())
        else {
            return;
        };
        let first = bucket(first.0);
        let last = bucket(last.0);
        if self.buckets.len() <= last {
            self.buckets.resize(last + 1, Vec::new());
        }
        for column in self.buckets[first..=last].iter_mut().filter(|column| column.len() <= row) {
            column.resize(row + 1, 0);
        }
        for &(fine, units) in &delta.buckets {
            let sum = &mut self.buckets[bucket(fine)][row];
            *sum = sum.wrapping_add(units);
        }
    }

    /// Sorts the rows, and adds up those of the same window.
    pub(super) fn sort(&mut self) {
        if !std::mem::take(&mut self.is_unsorted) {
            return;
        }
        let mut order: Vec<_> = (0..self.len()).collect();
        // This sort is fast for input that consists of sorted sequences.
        order.sort_by_key(|row| self.ends[*row]);
        let mut ends = Vec::new();
        let mut new_rows = vec![0; self.len()];
        for row in order {
            if ends.last() != Some(&self.ends[row]) {
                ends.push(self.ends[row]);
            }
            new_rows[row] = ends.len() - 1;
        }
        fn rearrange<T: Copy + Default>(
            column: &mut Vec<T>,
            new_rows: &[usize],
            rows: usize,
            add: fn(T, T) -> T,
        ) {
            let mut sorted = vec![T::default(); if column.is_empty() { 0 } else { rows }];
            for (value, row) in column.iter().zip(new_rows) {
                sorted[*row] = add(sorted[*row], *value);
            }
            *column = sorted;
        }
        rearrange(&mut self.sum, &new_rows, ends.len(), u128::wrapping_add);
        for column in [&mut self.count, &mut self.spans].into_iter().chain(&mut self.buckets) {
            rearrange(column, &new_rows, ends.len(), u64::wrapping_add);
        }
        self.ends = ends;
    }

    fn delta(&self, row: usize) -> Delta {
        let units = self.buckets.iter().map(|column| column.get(row).copied().unwrap_or_default());
        let buckets = (0..).zip(units).filter(|(_, units)| *units > 0).collect();
        let sum = self.sum.get(row).copied().unwrap_or_default();
        Delta { count: self.count[row], spans: self.spans[row], sum, buckets }
    }
}

/// Collects deltas whose buckets already are classic buckets.
impl FromIterator<(WindowEnd, Delta)> for DeltaColumns {
    fn from_iter<I: IntoIterator<Item = (WindowEnd, Delta)>>(deltas: I) -> Self {
        let mut columns = DeltaColumns::default();
        for (end, delta) in deltas {
            columns.add(end, &delta, Some(usize::from));
        }
        columns.sort();
        columns
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn delta() -> impl Strategy<Value = Delta> {
        (
            any::<u64>(),
            0..9u64,
            prop_oneof![Just(0), any::<u128>()],
            btree_map(0..5u16, 1..u64::MAX, 0..3),
        )
            .prop_map(|(count, spans, sum, buckets)| Delta {
                count,
                spans,
                sum,
                buckets: buckets.into_iter().collect(),
            })
    }

    proptest! {
        #[test]
        fn deltas_add_up_by_window_in_any_order(deltas in vec((0..9i64, delta()), 0..20), from in 0..9i64) {
            let columns: DeltaColumns = deltas.iter().map(|(end, delta)| (WindowEnd(*end), delta.clone())).collect();
            let mut expected = BTreeMap::<_, Delta>::new();
            for (end, delta) in &deltas {
                expected.entry(WindowEnd(*end)).or_default().merge(delta);
            }
            prop_assert_eq!(columns.deltas().collect::<Vec<_>>(), expected.clone().into_iter().collect::<Vec<_>>());
            let mut later = CounterSum::default();
            let mut expected_later = CounterSum::default();
            columns.add_to(columns.until(Timestamp::from_ms(from))..columns.len(), &mut later);
            for (_, delta) in expected.range(WindowEnd(from + 1)..) {
                expected_later.add_delta(delta, usize::from);
            }
            later.buckets.resize(5, 0);
            expected_later.buckets.resize(5, 0);
            prop_assert_eq!(later, expected_later);
        }
    }
}
