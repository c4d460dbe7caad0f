//! A summary of what each tenant has in a shard, by which a query skips the shards that have
//! nothing for it (decision 0125).
//!
//! It only grows while the shard is open, so all views share it. It may claim data that is gone,
//! but never lacks any.

use std::collections::HashMap;

use parking_lot::Mutex;
use tributary_model::{Family, Tenant};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::definition::SeriesRef;
use crate::run::{Content, SeriesKind};
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::head::TenantBatch;
use crate::shard::model::layouts::Layouts;

/// The summaries of all tenants of a shard, which its views share.
#[derive(Default)]
pub(crate) struct Contents(Mutex<HashMap<Tenant, TenantSummary>>);

/// What a shard knows about the data of one tenant without reading it.
#[derive(Clone, Copy, Default)]
pub(crate) struct TenantSummary {
    pub(crate) content: TenantContent,
    /// Whether the tenant has aggregates in this shard. A service has its aggregates in only one of
    /// the shards that have its label sets.
    pub(crate) has_aggregates: bool,
    /// True while the content still lacks the metrics that were on disk when the shard was opened.
    pub(crate) lacks_old_metrics: bool,
}

/// The kinds of data that one tenant has in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantContent {
    /// Whether the tenant has deltas of spans or of OTLP metrics.
    pub has_groups: bool,
    pub has_otlp_counters: bool,
    /// A Bloom filter with the metric names of the stored series that have samples after
    /// `metrics_from`.
    pub metrics: NameFilter,
    pub metrics_from: Timestamp,
}

/// A Bloom filter of metric names. Its 128 bits are sized for a small tenant, which has few metrics
/// in a shard. Cores send it to each other, so its hash must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameFilter(pub u128);

impl Contents {
    /// The summary of a shard that has just been opened.
    pub(crate) fn new(catalogue: &Catalogue, layouts: &Layouts) -> Self {
        let mut by_tenant = HashMap::<Tenant, TenantSummary>::new();
        for (tenant, _) in layouts.keys() {
            by_tenant.entry(tenant.clone()).or_default().content.has_groups = true;
        }
        for tenant in catalogue.tenants() {
            let summary = by_tenant.entry(tenant.clone()).or_default();
            let groups = catalogue.runs(tenant, Content::Index(SeriesKind::Groups));
            summary.content.has_otlp_counters = groups.iter().any(|part| part.has_otlp_counters);
            summary.has_aggregates = [Content::Index, Content::MonthIndex]
                .iter()
                .any(|index| !catalogue.runs(tenant, index(SeriesKind::Aggregates)).is_empty());
            if let Some(last) = catalogue.last(tenant, Content::Index(SeriesKind::Series)) {
                summary.content.metrics_from = last.start.saturating_sub(Millis::DAY);
                summary.lacks_old_metrics = true;
            }
        }
        Contents(Mutex::new(by_tenant))
    }

    /// Returns the summary of a tenant, or `None` if it has nothing in the shard.
    pub(crate) fn get(&self, tenant: &Tenant) -> Option<TenantSummary> {
        self.0.lock().get(tenant).copied()
    }

    /// Adds a batch to the tenant's summary. Only the batch's pending index entries are examined,
    /// since its other groups and series were in an earlier batch, or on disk.
    pub(crate) fn add(&self, tenant: &Tenant, batch: &TenantBatch) {
        let mut has_otlp_counters = false;
        let mut has_aggregates = false;
        for entry in batch.pending_index.iter() {
            if let SeriesRef::Group(id) = entry.series_ref {
                has_otlp_counters |= Family::from_encoded(entry.definition) == Some(Family::Otlp);
                has_aggregates |= id.is_aggregate();
            }
        }
        let mut by_tenant = self.0.lock();
        let summary = by_tenant.entry(tenant.clone()).or_default();
        summary.has_aggregates |= has_aggregates;
        summary.content.has_groups |= !batch.layouts.is_empty();
        summary.content.has_otlp_counters |= has_otlp_counters;
        summary.content.metrics.add(batch.pending_index.metrics());
    }

    pub(crate) fn add_old_metrics(&self, tenant: &Tenant, metrics: NameFilter) -> TenantContent {
        let mut by_tenant = self.0.lock();
        let summary = by_tenant.entry(tenant.clone()).or_default();
        summary.content.metrics.add(metrics);
        summary.lacks_old_metrics = false;
        summary.content
    }
}

impl TenantContent {
    /// Whether a stored series with this metric name may have samples after a time.
    pub fn may_have_metric(&self, name: NameFilter, after: Timestamp) -> bool {
        after < self.metrics_from || self.metrics.contains(name)
    }
}

impl Default for TenantContent {
    fn default() -> Self {
        TenantContent {
            has_groups: false,
            has_otlp_counters: false,
            metrics: NameFilter::default(),
            metrics_from: Timestamp::MIN,
        }
    }
}

impl NameFilter {
    pub(crate) const FULL: NameFilter = NameFilter(u128::MAX);

    /// The filter that has only this name.
    pub fn for_name(name: &[u8]) -> Self {
        let [first, second, ..] = xxh3_64(name).to_le_bytes();
        NameFilter(1 << (first % 128) | 1 << (second % 128))
    }

    pub(crate) fn contains(self, other: NameFilter) -> bool {
        self.0 & other.0 == other.0
    }

    pub(crate) fn add(&mut self, other: NameFilter) {
        self.0 |= other.0;
    }
}
