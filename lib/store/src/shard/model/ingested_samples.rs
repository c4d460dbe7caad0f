//! Counts of ingested samples, by tenant and month, as reported to clients.
//!
//! The count of a month is kept until a scan has expired every series without later data.
//!
//! A window of a group counts as the samples that Prometheus would hold for it: its buckets, sum
//! and count. That of an aggregate counts as none, but its month still gets an entry, which starts
//! the scan for expired series.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use rpds::RedBlackTreeMapSync;
use tributary_model::{Family, Layout, Tenant};
use tributary_time::{Millis, Timestamp};

use crate::family::{Day, TimePartition};

/// The number of samples, by tenant and start of the month. Each batch changes it, so versions
/// share their nodes: a copy of all tenants and months would cost more with each month.
pub(crate) type IngestedSamples = RedBlackTreeMapSync<(Tenant, Timestamp), u64>;

/// The number of samples in a batch, by day. Most batches have one day only.
#[derive(Clone, Debug, Default)]
pub(crate) struct SamplesByDay(BTreeMap<Day, u64>);

/// The number of samples that one window of a group counts as. A window with the times of model
/// calls counts as one, since a replica of release 0.1.0 treats these as sums, and all replicas
/// have to agree.
pub(crate) fn samples_per_window(family: &Family, layout: &Layout) -> u64 {
    if family.is_aggregate() {
        0
    } else if family.has_kind_and_status() {
        layout.bounds_ns().len() as u64 + 3
    } else {
        1
    }
}

impl SamplesByDay {
    pub(crate) fn add(&mut self, day: Day, samples: u64) {
        *self.0.entry(day).or_default() += samples;
    }

    pub(crate) fn merge(&mut self, other: &SamplesByDay) {
        for (day, samples) in &other.0 {
            self.add(*day, *samples);
        }
    }

    pub(crate) fn days(&self) -> impl ExactSizeIterator<Item = Day> {
        self.0.keys().copied()
    }

    pub(crate) fn add_to(&self, tenant: &Tenant, ingested: &mut IngestedSamples) {
        for (day, samples) in &self.0 {
            let month = TimePartition::Month.start(day.start() + Millis::ONE);
            let key = (tenant.clone(), month);
            let before = ingested.get(&key).copied().unwrap_or(0);
            ingested.insert_mut(key, before + samples);
        }
    }
}

/// Removes a tenant's months that ended by `until`.
pub(crate) fn remove_counts_until(
    ingested: &mut IngestedSamples,
    tenant: &Tenant,
    until: Timestamp,
) {
    let months = ingested.range(months_from(tenant, Timestamp::MIN)).map(|(key, _)| key.clone());
    let ended: Vec<_> =
        months.filter(|(_, month)| TimePartition::Month.end(*month) <= until).collect();
    for key in ended {
        ingested.remove_mut(&key);
    }
}

/// The range of a tenant's months in [`IngestedSamples`] that start at `from` or later.
pub(crate) fn months_from(tenant: &Tenant, from: Timestamp) -> RangeInclusive<(Tenant, Timestamp)> {
    (tenant.clone(), from)..=(tenant.clone(), Timestamp::MAX)
}
