//! The deltas of all groups in one window and layout: a row for each group.

use std::ops::Range;

use hashbrown::HashTable;
use tributary_model::Delta;

use super::buckets::Buckets;
use crate::group_table::GroupIndex;
use crate::request_deltas::{BucketCount, Cell};

#[derive(Clone, Debug, Default)]
pub(super) struct Cells {
    by_slot: HashTable<u32>,
    rows: Vec<Row>,
    /// The memory that the buckets of all rows have allocated, in bytes.
    bucket_bytes: usize,
}

#[derive(Clone, Debug)]
struct Row {
    slot: GroupIndex,
    count: u64,
    spans: u64,
    sum: u128,
    buckets: Buckets,
}

/// The memory of a row with few buckets, in bytes.
pub(super) const ROW_BYTES: usize = size_of::<Row>();

/// An accumulator that adds up rows of `Cells` into one delta, such as the members of an
/// aggregate. All rows must have the same layout. Its memory is reused from one sum to the next.
#[derive(Debug, Default)]
pub(super) struct RowSum {
    count: u64,
    spans: u64,
    sum: u128,
    /// The summed span weights in each fine bucket, by bucket index.
    units: Vec<u64>,
    /// The range of `units` to which rows have added. Only this range has to be read and reset.
    used: Option<Range<usize>>,
}

impl Cells {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows.capacity() * size_of::<Row>() + self.by_slot.allocation_size() + self.bucket_bytes
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = GroupIndex> {
        self.rows.iter().map(|row| row.slot)
    }

    /// Returns the index of each row's group, with the row's memory in bytes.
    pub(super) fn row_sizes(&self) -> impl Iterator<Item = (GroupIndex, usize)> {
        self.rows.iter().map(|row| (row.slot, ROW_BYTES + row.buckets.heap_bytes()))
    }

    /// Adds a request's cell to the row of its group. `buckets` has the bucket of each of its
    /// spans.
    #[inline(always)]
    pub(super) fn add(&mut self, cell: &Cell, buckets: impl Iterator<Item = u16>) {
        let weight = u64::from(cell.weight.0);
        let spans = u64::from(cell.spans);
        let sum = cell.sum.wrapping_mul(weight.into());
        self.add_parts(
            cell.slot,
            weight * spans,
            spans,
            sum,
            buckets.map(|bucket| (bucket, weight)),
        );
    }

    /// Adds to the row of a cell's group the observations that came already counted by bucket, as
    /// those of OTLP histograms do. They add nothing to the sum.
    pub(super) fn add_counts(&mut self, cell: &Cell, counts: &[BucketCount]) {
        let weight = u64::from(cell.weight.0);
        let spans: u64 = counts.iter().map(|count| u64::from(count.spans)).sum();
        let buckets = counts.iter().map(|count| (count.bucket, weight * u64::from(count.spans)));
        self.add_parts(cell.slot, weight.wrapping_mul(spans), spans, 0, buckets);
    }

    /// Adds all rows of another table. `bucket` says where each of its buckets is added.
    pub(super) fn merge(&mut self, other: &Cells, bucket: impl Fn(u16) -> u16) {
        for row in &other.rows {
            let buckets = row.buckets.iter().map(|(theirs, units)| (bucket(theirs), units));
            self.add_parts(row.slot, row.count, row.spans, row.sum, buckets);
        }
    }

    /// Adds the group's delta to `delta`.
    pub(super) fn add_to(&self, slot: GroupIndex, delta: &mut Delta) {
        let Some(row) = self.find(slot).map(|at| &self.rows[at]) else { return };
        let Row { count, spans, sum, .. } = *row;
        if delta.spans == 0 {
            delta.count = count;
            delta.spans = spans;
            delta.sum = sum;
            delta.buckets.extend(row.buckets.iter());
        } else {
            delta.merge(&Delta { count, spans, sum, buckets: row.buckets.iter().collect() });
        }
    }

    /// Overwrites `delta` with the counts of one row. Rows are numbered in the order of
    /// [`Self::slots`].
    #[expect(clippy::disallowed_methods, reason = "`for_each` is faster than `for` over a `chain`")]
    pub(super) fn copy_row(&self, row: usize, delta: &mut Delta) {
        let Row { count, spans, sum, ref buckets, .. } = self.rows[row];
        delta.count = count;
        delta.spans = spans;
        delta.sum = sum;
        delta.buckets.clear();
        buckets.iter().for_each(|bucket| delta.buckets.push(bucket));
    }

    /// Removes the groups for which `keep` returns false.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(GroupIndex) -> bool) {
        for row in std::mem::take(self).rows.into_iter().filter(|row| keep(row.slot)) {
            self.push(row);
        }
    }

    #[inline(always)]
    fn add_parts(
        &mut self,
        slot: GroupIndex,
        count: u64,
        spans: u64,
        sum: u128,
        buckets: impl Iterator<Item = (u16, u64)>,
    ) {
        let at = self.find(slot).unwrap_or_else(|| {
            self.push(Row { slot, count: 0, spans: 0, sum: 0, buckets: Buckets::default() })
        });
        let row = &mut self.rows[at];
        row.count = row.count.wrapping_add(count);
        row.spans = row.spans.wrapping_add(spans);
        row.sum = row.sum.wrapping_add(sum);
        for (bucket, units) in buckets {
            row.buckets.add(bucket, units, &mut self.bucket_bytes);
        }
    }

    #[inline(always)]
    fn find(&self, slot: GroupIndex) -> Option<usize> {
        let is_match = |&row: &u32| self.rows[row as usize].slot == slot;
        self.by_slot.find(hash(slot), is_match).map(|row| *row as usize)
    }

    #[inline(never)]
    fn push(&mut self, row: Row) -> usize {
        let at = self.rows.len();
        let slot = row.slot;
        self.bucket_bytes += row.buckets.heap_bytes();
        self.rows.push(row);
        let rows = &self.rows;
        self.by_slot.insert_unique(hash(slot), at as u32, |row| hash(rows[*row as usize].slot));
        at
    }
}

impl RowSum {
    /// Adds one row of `cells` to the sum.
    #[expect(clippy::disallowed_methods, reason = "`for_each` is faster than `for` over a `chain`")]
    pub(super) fn add(&mut self, cells: &Cells, row: usize) {
        let row = &cells.rows[row];
        self.count = self.count.wrapping_add(row.count);
        self.spans = self.spans.wrapping_add(row.spans);
        self.sum = self.sum.wrapping_add(row.sum);
        row.buckets.iter().for_each(|(bucket, units)| {
            let at = usize::from(bucket);
            if self.units.len() <= at {
                self.units.resize(at + 1, 0);
            }
            self.units[at] = self.units[at].wrapping_add(units);
            let used = self.used.get_or_insert(at..at + 1);
            *used = used.start.min(at)..used.end.max(at + 1);
        });
    }

    /// Overwrites `delta` with the accumulated sum, and resets the accumulator to zero.
    pub(super) fn move_to(&mut self, delta: &mut Delta) {
        delta.buckets.clear();
        delta.count = std::mem::take(&mut self.count);
        delta.spans = std::mem::take(&mut self.spans);
        delta.sum = std::mem::take(&mut self.sum);
        for bucket in self.used.take().unwrap_or_default() {
            let units = std::mem::take(&mut self.units[bucket]);
            if units > 0 {
                delta.buckets.push((bucket as u16, units));
            }
        }
    }
}

#[inline(always)]
pub(super) fn hash(slot: GroupIndex) -> u64 {
    // Indexes are dense: spread them over the high bits, which the hash table uses too.
    u64::from(slot.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delta_at(cells: &Cells, slot: u32) -> Delta {
        let mut delta = Delta::default();
        cells.add_to(GroupIndex(slot), &mut delta);
        delta
    }

    #[test]
    fn a_row_grows_in_both_directions() {
        let mut cells = Cells::default();
        cells.add_parts(
            GroupIndex(9),
            7,
            7,
            1,
            [100, 101, 102, 103, 311, 0, 100].map(|bucket| (bucket, 1)).into_iter(),
        );
        assert_eq!(
            delta_at(&cells, 9).buckets,
            [(0, 1), (100, 2), (101, 1), (102, 1), (103, 1), (311, 1)]
        );
        assert_eq!(cells.bucket_bytes, 312 * 8);
    }

    #[test]
    fn removing_groups_keeps_the_others() {
        let mut cells = Cells::default();
        for slot in 0..100 {
            cells.add_parts(GroupIndex(slot), 1, 1, slot.into(), [(slot as u16, 1)].into_iter());
        }
        cells.retain(|slot| slot.0 % 3 == 0);
        assert_eq!((cells.len(), cells.bucket_bytes), (34, 0));
        assert!(cells.find(GroupIndex(1)).is_none() && cells.find(GroupIndex(99)).is_some());
        assert_eq!(
            delta_at(&cells, 99),
            Delta { count: 1, spans: 1, sum: 99, buckets: vec![(99, 1)] }
        );
        assert_eq!(delta_at(&cells, 98), Delta::default());
    }
}
