//! Adds up the counts of label sets, within limits on their size.
//!
//! The values of a label are counted by their smallest hashes. These merge across shards, and their
//! number is exact until some are left out. Then the largest one that is kept gives an estimate.

use std::collections::BTreeMap;

use super::{LabelCount, LabelSetCount, TenantCounts};

/// The most services of a tenant, and the most metrics. Further ones count only in the total.
const MAX_ROWS: usize = 20_000;
/// The most labels in all of these together.
const MAX_LABELS: u32 = 100_000;
/// Services, metrics and labels with longer names are not listed.
const MAX_NAME_BYTES: usize = 256;
/// Beyond so many values of a label, their number has a standard error of 1.6 %.
const MAX_HASHES: usize = 4096;

/// One of a tenant's counts.
#[derive(Clone, Copy)]
pub enum CountRow<'a> {
    Total,
    Service(&'a str),
    Metric(&'a str),
}

impl TenantCounts {
    /// The label sets to which the limit `label_sets` applies.
    pub fn limited(&self) -> u64 {
        self.total.as_ref().map_or(0, |total| total.limited)
    }

    /// Adds the numbers of one label set, and its labels with the hashes of their values.
    pub fn add_one(&mut self, row: CountRow<'_>, one: &LabelSetCount, labels: &[(&str, u32)]) {
        let Some((count, all_labels)) = self.row(row) else { return };
        count.add_numbers(one, 1.0);
        for (name, hash) in labels {
            let Some(label) = count.label(name, all_labels) else { continue };
            label.label_sets += 1;
            label.series += one.series;
            label.bytes += one.bytes;
            label.add_hash(*hash);
        }
    }

    /// Adds other counts, whose bytes are multiplied by `byte_factor`.
    pub fn add(&mut self, other: &TenantCounts, byte_factor: f64) {
        self.lacks_services |= other.lacks_services;
        let total = other.total.iter().map(|count| (CountRow::Total, count));
        let services = other.by_service.iter().map(|(of, count)| (CountRow::Service(of), count));
        let metrics = other.by_metric.iter().map(|(of, count)| (CountRow::Metric(of), count));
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

    /// Finds or adds a count. Also returns the number of labels in all counts.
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
        let largest = self.hashes.last().filter(|_| self.has_more).unwrap_or(&u32::MAX);
        (kept as f64 * f64::from(u32::MAX) / f64::from(*largest)) as usize
    }

    pub fn add(&mut self, other: &LabelCount, byte_factor: f64) {
        self.label_sets += other.label_sets;
        self.series += other.series;
        self.bytes += other.bytes * byte_factor;
        self.has_more |= other.has_more;
        other.hashes.iter().for_each(|hash| self.add_hash(*hash));
    }

    fn add_hash(&mut self, hash: u32) {
        if let Err(at) = self.hashes.binary_search(&hash) {
            self.hashes.insert(at, hash);
            self.has_more |= self.hashes.len() > MAX_HASHES;
            self.hashes.truncate(MAX_HASHES);
        }
    }
}

/// Returns whether it has added the name.
fn add_missing<T: Default>(all: &mut BTreeMap<String, T>, name: &str) -> bool {
    let is_added = name.len() <= MAX_NAME_BYTES && !all.contains_key(name);
    if is_added {
        all.insert(name.into(), T::default());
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
            let mut all = LabelCount::default();
            for of_shard in [0..values * 2 / 3, values / 3..values] {
                let mut shard = LabelCount::default();
                let hasher = BuildHasherDefault::<DefaultHasher>::default();
                of_shard.for_each(|value| shard.add_hash(hasher.hash_one(value) as u32));
                all.add(&shard, 1.0);
            }
            all.values()
        };
        assert_eq!([0, 1001].map(counted), [0, 1001]);
        assert!((94_000..106_000).contains(&counted(100_000)));
    }
}
