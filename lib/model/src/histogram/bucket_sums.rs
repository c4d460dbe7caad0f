//! Adds up the counts of buckets by their index, in memory that grows only with the number of
//! different indexes.

use crate::compensated_add;

/// The number of counts that are collected before the first of them are added up.
const MIN_UNMERGED: usize = 4096;

/// A sum of floats whose rounding errors are compensated.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    sum: f64,
    compensation: f64,
}

#[derive(Default)]
pub(super) struct BucketSums {
    /// The counts by bucket index. The first `merged` entries are sums with ascending indexes, and
    /// each of the others is a single count.
    entries: Vec<(i32, Sum)>,
    merged: usize,
}

impl Sum {
    pub(super) fn add(&mut self, number: f64) {
        (self.sum, self.compensation) = compensated_add(number, self.sum, self.compensation);
    }

    pub(super) fn total(self) -> f64 {
        self.sum + self.compensation
    }
}

impl BucketSums {
    pub(super) fn add(&mut self, index: i32, count: f64) {
        self.entries.push((index, Sum { sum: count, compensation: 0.0 }));
        if self.entries.len() - self.merged >= self.merged.max(MIN_UNMERGED) {
            self.merge();
        }
    }

    /// The buckets that are not empty, with ascending indexes.
    pub(super) fn finish(mut self) -> Vec<(i32, f64)> {
        self.merge();
        let mut buckets = Vec::with_capacity(self.entries.len());
        let totals = self.entries.iter().map(|(index, sum)| (*index, sum.total()));
        buckets.extend(totals.filter(|(_, count)| *count != 0.0));
        buckets
    }

    /// Adds up the entries that have the same index. The sort is stable, so the counts of a bucket
    /// are added in the order in which they came.
    fn merge(&mut self) {
        self.entries.sort_by_key(|(index, _)| *index);
        self.entries.dedup_by(|(index, single), (kept_index, kept)| {
            if index == kept_index {
                kept.add(single.sum);
            }
            index == kept_index
        });
        self.merged = self.entries.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_counts_of_few_buckets_take_little_memory_and_lose_no_small_amount() {
        let mut sums = BucketSums::default();
        sums.add(7, 1e16);
        for _ in 0..100_000 {
            sums.add(7, 1.0);
            sums.add(-3, 2.0);
        }
        sums.add(7, -1e16);
        assert!(sums.entries.capacity() <= 2 * MIN_UNMERGED);
        assert_eq!(sums.finish(), [(-3, 200_000.0), (7, 100_000.0)]);
    }
}
