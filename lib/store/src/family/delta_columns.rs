//! Deltas of one group and layout in columns, with a row for each window.
//!
//! Rows are ordered by the end of their window. A column may be empty if all of its values are zero, as most buckets
//! are, or if it was not read.

use std::ops::Range;

use tributary_model::{Delta, WindowEnd};

use crate::family::RetentionCutoffs;
use crate::family::totals::CounterSum;

#[derive(Clone, Debug, Default)]
pub struct DeltaColumns {
    pub(crate) ends: Vec<WindowEnd>,
    /// Always as long as `ends`.
    pub(crate) count: Vec<u64>,
    pub(crate) sum_us: Vec<u128>,
    /// One column for each bucket of the layout.
    pub(crate) buckets: Vec<Vec<u64>>,
}

/// The columns to read. Each variant includes the ones before it, which is the order of columns in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Projection {
    Counts,
    Buckets,
    Sums,
}

impl DeltaColumns {
    /// `buckets`: number of buckets in the layout.
    pub fn new(buckets: usize) -> Self {
        DeltaColumns { buckets: vec![Vec::new(); buckets], ..DeltaColumns::default() }
    }

    /// Reserves memory for more rows, so that columns grow only once.
    pub(crate) fn reserve(&mut self, rows: usize) {
        self.ends.reserve_exact(rows);
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn ends(&self) -> &[WindowEnd] {
        &self.ends
    }

    /// Span counts, in units of 1/1024 span.
    pub fn counts(&self) -> &[u64] {
        &self.count
    }

    /// The sums of durations, in microseconds. Empty if all are zero.
    pub fn sums_us(&self) -> &[u128] {
        &self.sum_us
    }

    /// One column for each bucket. An empty column means zero in every row.
    pub fn buckets(&self) -> &[Vec<u64>] {
        &self.buckets
    }

    /// Number of windows that end at `time_ms` or before.
    pub fn until(&self, time_ms: i64) -> usize {
        self.ends.partition_point(|end| end.0 <= time_ms)
    }

    /// Returns one row as a delta.
    pub fn delta(&self, row: usize) -> Delta {
        let units = |column: &Vec<u64>| column.get(row).copied().unwrap_or_default();
        let buckets = self.buckets.iter().map(units).collect();
        let sum_us = self.sum_us.get(row).copied().unwrap_or_default();
        Delta { count: self.count[row], sum_us, buckets }
    }

    pub fn deltas(&self) -> impl Iterator<Item = (WindowEnd, Delta)> {
        self.ends.iter().enumerate().map(|(row, end)| (*end, self.delta(row)))
    }

    /// Appends a row. Its window must end after all others.
    pub fn push(&mut self, end: WindowEnd, delta: &Delta) {
        debug_assert!(self.ends.last() < Some(&end), "windows ascend");
        let rows = self.len();
        self.ends.push(end);
        self.count.push(delta.count);
        push(&mut self.sum_us, rows, delta.sum_us);
        for (column, &units) in self.buckets.iter_mut().zip(&delta.buckets) {
            push(column, rows, units);
        }
    }

    /// Adds a delta to the row of its window, or inserts a row.
    pub fn add_delta(&mut self, end: WindowEnd, delta: &Delta) {
        if self.ends.last() < Some(&end) {
            self.push(end, delta);
        } else if let Ok(row) = self.ends.binary_search(&end) {
            self.add_to_row(row, delta);
        } else {
            let mut one = DeltaColumns::new(self.buckets.len());
            one.push(end, delta);
            self.add(one);
        }
    }

    /// Returns the row of a window, and inserts one if there is none.
    pub(crate) fn row_of(&mut self, end: WindowEnd) -> usize {
        if self.ends.last() < Some(&end) {
            self.ends.push(end);
            self.count.push(0);
            return self.len() - 1;
        }
        self.ends.binary_search(&end).unwrap_or_else(|row| {
            fn insert<T: Default>(column: &mut Vec<T>, row: usize) {
                if row < column.len() {
                    column.insert(row, T::default());
                }
            }
            self.ends.insert(row, end);
            self.count.insert(row, 0);
            insert(&mut self.sum_us, row);
            self.buckets.iter_mut().for_each(|column| insert(column, row));
            row
        })
    }

    fn add_to_row(&mut self, row: usize, delta: &Delta) {
        self.count[row] = self.count[row].wrapping_add(delta.count);
        self.sum_us.resize(self.ends.len(), 0);
        self.sum_us[row] = self.sum_us[row].wrapping_add(delta.sum_us);
        for (column, &units) in self.buckets.iter_mut().zip(&delta.buckets) {
            if units > 0 {
                column.resize(self.ends.len(), 0);
                column[row] = column[row].wrapping_add(units);
            }
        }
    }

    /// Adds rows of the same layout. Rows of the same window are summed.
    pub fn add(&mut self, other: DeltaColumns) {
        let Some(&first) = other.ends.first() else { return };
        if self.is_empty() {
            *self = other;
            return;
        }
        // There is rarely any overlap, as blocks are read in time order.
        let mut overlapped = self.split_off(self.ends.partition_point(|end| *end < first));
        if overlapped.is_empty() {
            self.append(other);
        } else {
            overlapped.merge(&other);
            self.append(overlapped);
        }
    }

    fn split_off(&mut self, row: usize) -> DeltaColumns {
        fn split<T>(column: &mut Vec<T>, row: usize) -> Vec<T> {
            column.split_off(row.min(column.len()))
        }
        DeltaColumns {
            ends: split(&mut self.ends, row),
            count: split(&mut self.count, row),
            sum_us: split(&mut self.sum_us, row),
            buckets: self.buckets.iter_mut().map(|column| split(column, row)).collect(),
        }
    }

    /// Appends rows that all end later.
    fn append(&mut self, later: DeltaColumns) {
        fn join<T: Clone + Default>(mine: &mut Vec<T>, theirs: Vec<T>, rows: [usize; 2]) {
            if !mine.is_empty() || !theirs.is_empty() {
                mine.resize(rows[0], T::default());
                mine.extend(theirs);
                mine.resize(rows[1], T::default());
            }
        }
        let rows = [self.len(), self.len() + later.len()];
        self.ends.extend(later.ends);
        self.count.extend(later.count);
        join(&mut self.sum_us, later.sum_us, rows);
        for (mine, theirs) in self.buckets.iter_mut().zip(later.buckets) {
            join(mine, theirs, rows);
        }
    }

    fn merge(&mut self, other: &DeltaColumns) {
        let positions = MergePositions::of(&self.ends, &other.ends);
        self.count = positions.sum(&self.count, &other.count, u64::wrapping_add);
        if !self.sum_us.is_empty() || !other.sum_us.is_empty() {
            self.sum_us = positions.sum(&self.sum_us, &other.sum_us, u128::wrapping_add);
        }
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            if !mine.is_empty() || !theirs.is_empty() {
                *mine = positions.sum(mine, theirs, u64::wrapping_add);
            }
        }
        self.ends = positions.ends;
    }

    /// Keeps only the given rows.
    pub fn rows(mut self, rows: Range<usize>) -> Self {
        fn keep<T>(column: &mut Vec<T>, rows: &Range<usize>) {
            column.truncate(rows.end);
            column.drain(..rows.start.min(column.len()));
        }
        keep(&mut self.ends, &rows);
        keep(&mut self.count, &rows);
        keep(&mut self.sum_us, &rows);
        self.buckets.iter_mut().for_each(|column| keep(column, &rows));
        self
    }

    /// Splits into the windows that end at `time_ms` or before, and the later ones.
    pub(crate) fn split(self, time_ms: i64) -> (DeltaColumns, DeltaColumns) {
        match self.until(time_ms) {
            0 => (DeltaColumns::new(self.buckets.len()), self),
            rows if rows == self.len() => {
                let none = DeltaColumns::new(self.buckets.len());
                (self, none)
            }
            rows => (self.clone().rows(0..rows), self.rows(rows..usize::MAX)),
        }
    }

    /// Keeps only the given rows, each with the sum of itself and the rows that are left out before it.
    pub(crate) fn added_up_to(&self, kept: &[usize]) -> Self {
        fn sums<T: Copy + Default>(column: &[T], kept: &[usize], add: fn(T, T) -> T) -> Vec<T> {
            let starts = [0].into_iter().chain(kept.iter().map(|row| row + 1));
            let sum = |(start, last): (usize, &usize)| {
                column.iter().take(last + 1).skip(start).copied().fold(T::default(), add)
            };
            if column.is_empty() { Vec::new() } else { starts.zip(kept).map(sum).collect() }
        }
        DeltaColumns {
            ends: kept.iter().map(|row| self.ends[*row]).collect(),
            count: sums(&self.count, kept, u64::wrapping_add),
            sum_us: sums(&self.sum_us, kept, u128::wrapping_add),
            buckets: self
                .buckets
                .iter()
                .map(|column| sums(column, kept, u64::wrapping_add))
                .collect(),
        }
    }

    /// Removes the given rows.
    pub(crate) fn without(mut self, rows: Range<usize>) -> Self {
        fn cut<T>(column: &mut Vec<T>, rows: &Range<usize>) {
            if !column.is_empty() {
                column.drain(rows.clone());
            }
        }
        cut(&mut self.ends, &rows);
        cut(&mut self.count, &rows);
        cut(&mut self.sum_us, &rows);
        self.buckets.iter_mut().for_each(|column| cut(column, &rows));
        self
    }

    /// Fills columns with zeros up to the number of windows, except for empty columns.
    pub(crate) fn level(&mut self) {
        let rows = self.len();
        for column in self.buckets.iter_mut().filter(|column| !column.is_empty()) {
            column.resize(rows, 0);
        }
        if !self.sum_us.is_empty() {
            self.sum_us.resize(rows, 0);
        }
    }

    /// Removes the given row and all after it, and keeps the memory.
    pub(crate) fn truncate(&mut self, row: usize) {
        self.ends.truncate(row);
        self.count.truncate(row);
        self.sum_us.truncate(row);
        self.buckets.iter_mut().for_each(|column| column.truncate(row));
    }

    /// Removes all rows, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.truncate(0);
    }

    /// Merges windows into the wider ones of the tier that they belong to.
    pub(crate) fn retained(self, cutoffs: RetentionCutoffs) -> Self {
        if self.ends.first().is_none_or(|first| first.0 > cutoffs.raw_ms) {
            return self;
        }
        let mut wide = DeltaColumns::new(self.buckets.len());
        self.deltas().for_each(|(end, delta)| wide.add_delta(cutoffs.window(end), &delta));
        wide
    }

    pub fn add_to(&self, rows: Range<usize>, totals: &mut CounterSum) {
        if rows.is_empty() {
            return;
        }
        let units =
            |column: &[u64]| column.iter().fold(0u128, |sum, &u| sum.wrapping_add(u.into()));
        totals.count = totals.count.wrapping_add(units(&self.count[rows.clone()]));
        let sums_us = self.sum_us.get(rows.clone()).unwrap_or_default();
        totals.sum_us = sums_us.iter().fold(totals.sum_us, |sum, &us| sum.wrapping_add(us));
        totals.buckets.resize(totals.buckets.len().max(self.buckets.len()), 0);
        for (total, column) in totals.buckets.iter_mut().zip(&self.buckets) {
            if !column.is_empty() {
                *total = total.wrapping_add(units(&column[rows.clone()]));
            }
        }
    }
}

/// Appends a value, but leaves an empty column empty if the value is zero.
fn push<T: Clone + Default + PartialEq>(column: &mut Vec<T>, rows: usize, value: T) {
    if !column.is_empty() || value != T::default() {
        column.resize(rows, T::default());
        column.push(value);
    }
}

/// Compares values: a column of zeros equals an empty one.
impl PartialEq for DeltaColumns {
    fn eq(&self, other: &Self) -> bool {
        self.buckets.len() == other.buckets.len() && self.deltas().eq(other.deltas())
    }
}

impl Eq for DeltaColumns {}

/// The rows at which two sets of windows end up when they are merged.
struct MergePositions {
    ends: Vec<WindowEnd>,
    mine: Vec<u32>,
    theirs: Vec<u32>,
}

impl MergePositions {
    fn of(mine: &[WindowEnd], theirs: &[WindowEnd]) -> Self {
        let mut positions = MergePositions {
            ends: Vec::with_capacity(mine.len() + theirs.len()),
            mine: Vec::with_capacity(mine.len()),
            theirs: Vec::with_capacity(theirs.len()),
        };
        let (mut a, mut b) = (mine.iter().peekable(), theirs.iter().peekable());
        while let Some(&end) = a.peek().into_iter().chain(b.peek()).min() {
            let position = positions.ends.len() as u32;
            positions.ends.push(*end);
            if a.next_if_eq(&end).is_some() {
                positions.mine.push(position);
            }
            if b.next_if_eq(&end).is_some() {
                positions.theirs.push(position);
            }
        }
        positions
    }

    /// Sums two columns. Either may be empty, which means zeros.
    fn sum<T: Copy + Default>(&self, mine: &[T], theirs: &[T], add: impl Fn(T, T) -> T) -> Vec<T> {
        let mut sum = vec![T::default(); self.ends.len()];
        for (&position, &value) in self.mine.iter().zip(mine) {
            sum[position as usize] = value;
        }
        for (&position, &value) in self.theirs.iter().zip(theirs) {
            let position = &mut sum[position as usize];
            *position = add(*position, value);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    type Plain = BTreeMap<i64, (u64, u128, [u64; 3])>;

    fn plain() -> impl Strategy<Value = Plain> {
        let buckets = [0..3u64, 0..1, 0..u64::MAX];
        btree_map(0..20i64, (any::<u64>(), any::<u128>(), buckets), 0..12)
    }

    fn windows(plain: &Plain) -> DeltaColumns {
        let mut windows = DeltaColumns::new(3);
        for (end, (count, sum_us, buckets)) in plain {
            let delta = Delta { count: *count, sum_us: *sum_us, buckets: buckets.to_vec() };
            windows.push(WindowEnd(*end), &delta);
        }
        windows
    }

    fn read(windows: &DeltaColumns) -> Plain {
        let of = |delta: Delta| {
            (delta.count, delta.sum_us, delta.buckets.try_into().expect("three buckets"))
        };
        windows.deltas().map(|(end, delta)| (end.0, of(delta))).collect()
    }

    fn sum(mine: &Plain, theirs: &Plain) -> Plain {
        let mut sum = mine.clone();
        for (end, (count, sum_us, buckets)) in theirs {
            let into = sum.entry(*end).or_default();
            into.0 = into.0.wrapping_add(*count);
            into.1 = into.1.wrapping_add(*sum_us);
            for (into, units) in into.2.iter_mut().zip(buckets) {
                *into = into.wrapping_add(*units);
            }
        }
        sum
    }

    proptest! {
        #[test]
        fn rows_of_one_window_add_up(mine in plain(), theirs in plain()) {
            let mut added = windows(&mine);
            added.add(windows(&theirs));
            prop_assert_eq!(read(&added), sum(&mine, &theirs));
            let mut one_by_one = windows(&mine);
            let theirs = windows(&theirs);
            theirs.deltas().for_each(|(end, delta)| one_by_one.add_delta(end, &delta));
            prop_assert_eq!(one_by_one, added);
        }

        #[test]
        fn rows_can_be_selected_and_removed_by_time(all in plain(), from in 0..20i64, to in 0..20i64) {
            let held = windows(&all);
            let rows = held.until(from)..held.until(to).max(held.until(from));
            let mut between = all.clone();
            between.retain(|end, _| from < *end && *end <= to);
            let mut total = CounterSum::default();
            held.add_to(rows.clone(), &mut total);
            let count = between.values().map(|(count, _, _)| u128::from(*count)).sum::<u128>();
            let last = between.values().map(|(_, _, buckets)| u128::from(buckets[2])).sum::<u128>();
            prop_assert_eq!((total.count, total.buckets.get(2).copied().unwrap_or(0)), (count, last));
            let mut others = all.clone();
            others.retain(|end, _| !between.contains_key(end));
            prop_assert_eq!(read(&held.clone().without(rows.clone())), others);
            let (until, later) = held.clone().split(from);
            prop_assert_eq!([read(&until).len(), read(&later).len()], [rows.start, all.len() - rows.start]);
            prop_assert_eq!(read(&held.rows(rows)), between);
        }
    }
}
