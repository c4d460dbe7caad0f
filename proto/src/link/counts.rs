//! Adds up the counts of label sets, within limits on their size.
//!
//! The values of a label are counted by their smallest hashes. These merge across shards, and their
//! number is exact until some are left out. Then the largest one that is kept gives an estimate.

use std::collections::BTreeMap;

use super::{LabelCount, LabelSetCount, TenantCounts};

/// The most services, and the most metrics, that have a count of their own for a tenant. Further
/// ones count only in the total.
const MAX_ROWS: usize = 20_000;
/// The most labels that are counted for a tenant, over all its services and metrics and its total.
const MAX_LABELS: u32 = 100_000;
/// The longest name, in bytes, with which a service, a metric or a label is listed.
const MAX_NAME_BYTES: usize = 256;
/// The most hashes of values that are kept for a label. With more values, their number is an
/// estimate with a standard error of 1.6 %.
const MAX_HASHES: usize = 4096;

/// Names one of a tenant's counts of label sets: the total, that of a service, or that of a metric.
#[derive(Clone, Copy)]
pub enum CountRow<'a> {
    Total,
    Service(&'a str),
    Metric(&'a str),
}

impl TenantCounts {
    /// The number of the tenant's label sets to which the limit `label_sets` applies.
    pub fn limited(&self) -> u64 {
        self.total.as_ref().map_or(0, |total| total.limited)
    }

    /// Adds one label set to the count that `row` names: its numbers, and its `labels`, each given
    /// by its name and the hash of its value.
    pub fn add_one(
        &mut self,
        row: CountRow<'_>,
        label_set: &LabelSetCount,
        labels: &[(&str, u32)],
    ) {
        let Some((count, all_labels)) = self.row(row) else { return };
        count.add_numbers(label_set, 1.0);
        for (name, hash) in labels {
            let Some(label) = count.label(name, all_labels) else { continue };
            label.label_sets += 1;
            label.series += label_set.series;
            label.bytes += label_set.bytes;
            label.add_hash(*hash);
        }
    }

    /// Adds other counts, whose bytes are multiplied by `byte_factor`.
    pub fn add(&mut self, other: &TenantCounts, byte_factor: f64) {
        self.lacks_services |= other.lacks_services;
        let total = other.total.iter().map(|count| (CountRow::Total, count));
        let services =
            other.by_service.iter().map(|(name, count)| (CountRow::Service(name), count));
        let metrics = other.by_metric.iter().map(|(name, count)| (CountRow::Metric(name), count));
        for (row, added) in total.chain(services).chain(metrics) {
            let Some((count, all_labels)) = self.row(row) else { continue };
            count.add_numbers(added, byte_factor);
            for (name, label) in &added.labels {
                if let Some(own) = count.label(name, all_labels) {
                    own.add(label, byte_factor);
                }
            }
        }
    }

    /// Finds or adds the count that `row` names, and also returns the number of labels in all of
    /// the tenant's counts. It is `None` if a new count would exceed a limit.
    fn row(&mut self, row: CountRow<'_>) -> Option<(&mut LabelSetCount, &mut u32)> {
        let (rows, name) = match row {
            CountRow::Total => return Some((self.total.get_or_insert_default(), &mut self.labels)),
            CountRow::Service(name) => (&mut self.by_service, name),
            CountRow::Metric(name) => (&mut self.by_metric, name),
        };
        if rows.len() < MAX_ROWS {
            add_missing(rows, name);
        }
        let found = rows.get_mut(name);
        self.lacks_services |= found.is_none() && matches!(row, CountRow::Service(_));
        Some((found?, &mut self.labels))
    }
}

impl LabelSetCount {
    /// The number of values of a label.
    pub fn values(&self, label: &str) -> usize {
        self.labels.get(label).map_or(0, LabelCount::values)
    }

    fn label(&mut self, name: &str, all_labels: &mut u32) -> Option<&mut LabelCount> {
        if *all_labels < MAX_LABELS && add_missing(&mut self.labels, name) {
            *all_labels += 1;
        }
        self.labels.get_mut(name)
    }

    fn add_numbers(&mut self, other: &LabelSetCount, byte_factor: f64) {
        self.label_sets += other.label_sets;
        self.limited += other.limited;
        self.overflowed += other.overflowed;
        self.series += other.series;
        self.stored_series += other.stored_series;
        self.bytes += other.bytes * byte_factor;
    }
}

impl LabelCount {
    pub fn values(&self) -> usize {
        let kept = self.hashes.len();
        let largest = match self.hashes.last() {
            Some(largest) if self.has_more => *largest,
            _ => u32::MAX,
        };
        (kept as f64 * f64::from(u32::MAX) / f64::from(largest)) as usize
    }

    pub fn add(&mut self, other: &LabelCount, byte_factor: f64) {
        self.label_sets += other.label_sets;
        self.series += other.series;
        self.bytes += other.bytes * byte_factor;
        self.has_more |= other.has_more;
        for hash in &other.hashes {
            self.add_hash(*hash);
        }
    }

    fn add_hash(&mut self, hash: u32) {
        if let Err(at) = self.hashes.binary_search(&hash) {
            self.hashes.insert(at, hash);
            self.has_more |= self.hashes.len() > MAX_HASHES;
            self.hashes.truncate(MAX_HASHES);
        }
    }
}

/// Adds a default value under `name`, unless the map has one or the name is too long. Returns
/// whether it has added one.
fn add_missing<T: Default>(by_name: &mut BTreeMap<String, T>, name: &str) -> bool {
    let is_added = name.len() <= MAX_NAME_BYTES && !by_name.contains_key(name);
    if is_added {
        by_name.insert(name.into(), T::default());
    }
    is_added
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;

    #[test]
    fn values_in_several_shards_count_once() {
        let counted = |values: u32| {
            let mut merged = LabelCount::default();
            for shard_values in [0..values * 2 / 3, values / 3..values] {
                let mut shard = LabelCount::default();
                let hasher = BuildHasherDefault::<DefaultHasher>::default();
                for value in shard_values {
                    shard.add_hash(hasher.hash_one(value) as u32);
                }
                merged.add(&shard, 1.0);
            }
            merged.values()
        };
        assert_eq!([0, 1001].map(counted), [0, 1001]);
        assert!((94_000..106_000).contains(&counted(100_000)));
    }
}
